// Maintenance, replicas, disks, alerts, accounts and tokens on the Cluster page.

import { Paste } from '../components/command'
import { ChangeButton, preview, type Change, type Field } from '../components/dialog'
import { buttons, figure, Table, text, type Column } from '../components/table'
import { api, send } from '../lib/api'
import { moment } from '../lib/format'
import type { Account, AlertDestination, Changed, ListedToken, Preview, Process, Site, SiteTarget } from '../lib/types'
import { form, order } from './cluster-changes'

export const actions = (changes: Record<string, Change>) => (
  <span class="actions">{Object.entries(changes).map(([word, c]) => <ChangeButton key={word} change={c}>{word}</ChangeButton>)}</span>
)

export const enterMaintenance = (host: string): Change =>
  form('Enter maintenance', 'This succeeds only if the host can be stopped with every file usable. A node name stands for one process.', 'maintenance', [
    { name: 'host', label: 'Host or node', value: host },
    { name: 'forSec', label: 'For at most', value: '2h' },
  ], { action: 'enter' })

export const leaveMaintenance = (host: string): Change => order(`Take ${host} back into service`, 'maintenance', { host, action: 'leave' })

/** The changes of a process's replica, by the word on their button. */
export function replicaChanges(node: string, leads: boolean): Record<string, Change> {
  const remove = { 'Remove replica': order(`Remove replica ${node}`, 'replica', { node, action: 'remove' }) }
  return leads ? remove : { 'Lead here': order(`Move the lead to ${node}`, 'replica', { node, action: 'transfer' }), ...remove }
}

/** One step of swapping the disk of a target, in the process that has it. */
export function swapDisk(process: Process, { name, dir = '' }: SiteTarget): Change {
  const steps: Record<string, [choice: string, value: string, words: string, command: string]> = {
    stop: ['1. Stop the target', name, `${name} is stopped, so that its disk can be unmounted. Calls that need it use another copy, or wait.`, `lctl target_stop ${name}`],
    replace: ['2. Start on a new disk', dir, `The empty directory ${dir} is formatted and takes the place of ${name}. Existing data is never erased.`, 'lctl target_start DIR --replace'],
    start: ['2. Start on the same disk', dir, `${name} is started from ${dir}.`, 'lctl target_start DIR'],
  }
  return {
    title: `Swap the disk of ${name}`,
    help: `Stop the target, swap and mount the disk of ${dir} on ${process.host}, and then come back here to start it.`,
    fields: [{ name: 'step', label: 'Step', value: 'stop', wide: true, options: Object.fromEntries(Object.entries(steps).map(([key, [choice]]) => [key, choice])) }],
    plan(typed) {
      const [, value, words, command] = steps[typed('step')]!
      const run = async (): Promise<string> => {
        const { changed: [done] } = await send<Changed>('PUT', api('params'), { node: process.node, path: `process.target_${typed('step')}`, value })
        if (done!.error) throw new Error(done!.error)
        return done!.value ?? ''
      }
      return { words, command, run }
    },
  }
}

const named: Field = { name: 'name', label: 'Name', value: '' }

const addWebhook = form('Send alerts to a webhook', 'It gets JSON by POST, with the key "text" that chat servers show. Only its host is shown afterwards.', 'alert', [
  named,
  { name: 'webhook', label: 'URL', value: '', wide: true },
])

const addMail = form('Send alerts by mail', 'Every replica must be able to reach the server. A login is sent over TLS only.', 'alert', [
  named,
  { name: 'mail', label: 'To', value: '' },
  { name: 'smtp', label: 'SMTP server', value: 'localhost:25' },
  { name: 'from', label: 'From', value: '', placeholder: 'the same address' },
  { name: 'user', label: 'User at the server', value: '', placeholder: 'no login' },
  { name: 'password', label: 'Password at the server', value: '', secret: true },
])

const alertColumns: Column<AlertDestination>[] = [
  text('Destination', 140, (d) => d.name),
  text('To', 320, (d) => d.to),
  figure('Waiting', (d) => d.waiting),
  text('Problem', 320, (d) => d.problem),
  buttons(150, ({ name }) => actions({ Test: order(`Test ${name}`, 'alert/test', { name }), Remove: order(`Remove ${name}`, 'alert/remove', { name }) })),
]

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

export function Upkeep({ site }: { site: Site }) {
  return (
    <>
      <Table id="alerts" title="Alerts" note="who is told when a finding begins and ends" rows={site.alerts ?? []} columns={alertColumns}
        empty="Nobody is told when a disk dies." tools={actions({ 'Add a webhook': addWebhook, 'Add a mailbox': addMail })} />
      <Table id="accounts" title="Accounts" note="valid on every replica" rows={site.accounts ?? []} columns={accountColumns}
        empty="Everybody shares the secret in admin.token." tools={actions({ 'New account': secretChange('New account') })} />
      <Table id="tokens" title="Tokens" note="with which nodes can join now" rows={site.tokens ?? []} columns={tokenColumns} empty="No token is valid." />
    </>
  )
}
