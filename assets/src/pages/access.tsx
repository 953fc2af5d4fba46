import { Paste } from '../components/command'
import { preview, type Change } from '../components/dialog'
import { actions } from '../components/menu'
import { Waiting } from '../components/panel'
import { buttons, state, Table, text, type Column } from '../components/table'
import { Title } from '../components/verdict'
import { api, useAnswer } from '../lib/api'
import { moment, plural } from '../lib/format'
import type { Account, JoinedNode, ListedToken, Preview, Site, Tone } from '../lib/types'
import { named, newNodemap, nodemapChanges, order, revoke, switchNodemaps } from './cluster-changes'

const showToken = (done?: Preview) => done?.paste && <><p>A program sends this token as a bearer token. It is not shown again.</p><Paste text={done.paste} /></>

/** A new account, or with a name a new secret for that one. */
const secretChange = (title: string, name?: string): Change => ({
  title,
  help: 'A person gets a password, and a program such as Prometheus a token. A viewer reads figures, and changes nothing.',
  fields: [
    ...(name ? [] : [named, { name: 'role', label: 'Role', value: 'viewer', options: { viewer: 'viewer', admin: 'admin' } }]),
    { name: 'token', label: 'It gets', value: '', options: { '': 'this password', yes: 'a token' } },
    { name: 'password', label: 'New password', value: '', secret: true },
  ],
  plan: (value) =>
    preview('POST', name ? 'cluster/user/secret' : 'cluster/user',
      { name: name ?? value('name').trim(), role: value('role'), password: value('password'), token: !!value('token') }, showToken),
})

const accountColumns: Column<Account>[] = [
  text('Account', 200, (a) => a.name),
  text('Role', 100, (a) => a.role),
  text('Logs in with', 200, (a) => [a.has_password && 'a password', a.has_token && 'a token'].filter(Boolean).join(' or ')),
  buttons(190, ({ name }) => actions({ 'New secret': secretChange(`A new secret for ${name}`, name), Remove: order(`Remove ${name}`, 'user/remove', { name }) })),
]

const tokenColumns: Column<ListedToken>[] = [
  text('Token', 130, (t) => t.id),
  text('May be', 130, (t) => t.roles + (t.root ? ', with root' : '')),
  text('For', 120, (t) => t.name ?? 'any node'),
  text('Expires', 165, (t) => moment(Date.parse(t.expires))),
  text('Joined', 180, (t) => t.joined?.join(', ')),
  text('Made by', 220, (t) => t.by),
  buttons(95, ({ id }) => actions({ Revoke: order(`Revoke token ${id}`, 'token/revoke', { id }) })),
]

const nodeTones: Record<string, Tone> = { valid: 'ok', expired: 'warn', revoked: 'idle' }

const nodeColumns: Column<JoinedNode>[] = [
  text('Node', 170, (n) => n.name),
  state((n) => n.state, (n) => nodeTones[n.state] ?? 'warn', 100),
  text('May be', 130, (n) => n.roles),
  text('Root', 60, (n) => (n.root || n.server_host ? 'yes' : 'no')),
  text('Address', 130, (n) => n.address),
  text('Joined', 165, (n) => n.joined && moment(Date.parse(n.joined))),
  text('Targets', 220, (n) => n.targets?.join(', ')),
  // An MDS has the authority's key, and never joins.
  buttons(95, (n) => n.joined && n.state !== 'revoked' && actions({ Revoke: revoke(n) })),
]

const nodemapColumns: Column<[string, Record<string, string>]>[] = [
  text('Nodemap', 120, ([name]) => name),
  text('Clients', 160, ([name, p]) => (name === 'default' ? 'all others' : p.ranges || undefined)),
  text('Switched on', 230, ([, p]) => ['admin_nodemap', 'trusted_nodemap', 'deny_unknown', 'readonly_mount'].filter((k) => p[k] === '1').join(', ') || undefined),
  text('Fileset', 110, ([, p]) => p.fileset || '/'),
  text('Idmaps', 250, ([, p]) => p.idmap?.slice(1, -1).replace(/\{ idtype: (\w+), client_id: (\S+), fs_id: (\S+) \}/g, '$1 $2:$3') || undefined),
  buttons(270, ([name, p]) => actions(nodemapChanges(name, p))),
]

/** Who may log in, which machines may join, and what their users may do. */
export function AccessPage() {
  const { answer: site, problem } = useAnswer<Site>(api('cluster'), 2000)
  if (!site) return <Waiting problem={problem} />
  const { accounts = [], tokens = [] } = site
  const valid = site.nodes.filter((n) => n.state !== 'revoked')
  return (
    <>
      <Title sub={`Further nodes can join with ${plural(tokens.length, 'token')}.`}>{`${plural(accounts.length, 'account')} and ${plural(valid.length, 'node')} have access.`}</Title>
      <Table id="accounts" title="Accounts" note="valid on every replica" rows={accounts} columns={accountColumns}
        empty="Everybody shares the secret in admin.token." tools={actions({ 'New account': secretChange('New account') })} />
      <Table id="tokens" title="Tokens" note="with which nodes can join now" rows={tokens} columns={tokenColumns} empty="No token is valid." />
      <Table id="nodes" title="Nodes" note="who holds a certificate" rows={site.nodes} columns={nodeColumns} />
      <Table id="nodemaps" title="Nodemaps" note={site.nodemapsActive ? 'in force' : 'not in force'} rows={Object.entries(site.nodemaps)} columns={nodemapColumns}
        tools={actions({ 'New nodemap': newNodemap, [site.nodemapsActive ? 'Turn off' : 'Turn on']: switchNodemaps(!site.nodemapsActive) })} />
    </>
  )
}
