import type { ComponentChildren } from 'preact'
import { Bar } from '../components/bar'
import type { Change } from '../components/dialog'
import { Panel, Waiting } from '../components/panel'
import { Status } from '../components/status'
import { buttons, state, Table, text, type Column } from '../components/table'
import { Verdict } from '../components/verdict'
import { api, useAnswer } from '../lib/api'
import { live } from '../lib/feed'
import { age, bytes, duration, fullness, moment, plural } from '../lib/format'
import { address } from '../lib/route'
import { useStore } from '../lib/store'
import type { Group, JoinedNode, Process, Site, SiteTarget, Tone } from '../lib/types'
import * as change from './cluster-changes'
import { join } from './cluster-join'
import { actions, enterMaintenance, leaveMaintenance, replicaChanges, swapDisk, Upkeep } from './cluster-upkeep'
import { FirstSteps } from './first-steps'

/** Hosts that only mount are drawn up to this number; the Clients page has all. */
const clientHosts = 12

const nodeTones: Record<string, Tone> = { valid: 'ok', expired: 'warn', revoked: 'idle' }

function TargetBox({ process, target: t }: { process: Process; target: SiteTarget }) {
  const changes = Object.fromEntries(t.actions.map((a) => [change.ostWords[a], change.ostOrder(t.name, a)]))
  if (t.dir && !process.down) changes['Swap disk'] = swapDisk(process, t)
  return (
    <li class={`target target-${t.tone}`} aria-label={t.name}>
      <div class="spread">
        <a href={address('targets', { target: t.name })}>{t.name}</a>
        <Status look={t.tone} word={t.state} />
      </div>
      <p class="target-dir">{t.dir ?? 'directory not known'}</p>
      {t.space && <><Bar share={fullness(t.space)} /><p class="muted num">{bytes(t.space.availBytes)} left of {bytes(t.space.totalBytes)}</p></>}
      {t.detail && <p>{t.detail}</p>}
      {Object.keys(changes).length > 0 && actions(changes)}
    </li>
  )
}

function Host({ name, processes, group }: { name: string; processes: Process[]; group: Group | undefined }) {
  const replicaOf = (p: Process): string | undefined => group?.replicas.find((r) => r.address === p.address)?.node
  const boxes = processes.reduce((n, p) => n + Math.max(p.targets.length, 1), 0)
  return (
    <section class={boxes > 2 ? 'host wide' : 'host'} aria-label={`Host ${name}`}>
      <div class="host-head wide">
        <h3>{name}</h3>
        {processes.some((p) => p.targets.length > 0) && actions({ Maintenance: enterMaintenance(name) })}
      </div>
      {processes.map((p) => (
        <div key={p.node} data-replica={replicaOf(p)} class={p.targets.length > 1 ? 'process wide' : 'process'}>
          <div class="process-head">
            {p.roles.map((role) => <span class="role">{role}</span>)}
            <span class="muted">{[replicaOf(p), p.address, p.mount].filter(Boolean).join(' · ')}</span>
            {p.down && <Status look="bad" word="down" />}
            {replicaOf(p) && actions(replicaChanges(replicaOf(p)!, replicaOf(p) === group!.leader))}
          </div>
          {p.targets.length > 0 && <ul class="boxes">{p.targets.map((t) => <TargetBox key={t.name} process={p} target={t} />)}</ul>}
          {p.targets.length === 0 && !p.mount && <p class="muted">It serves no target.</p>}
        </div>
      ))}
    </section>
  )
}

function Protection({ site }: { site: Site }) {
  const { backups: b, settings: s } = site
  const copies = useStore(live).overview?.redundancy?.status
  const balancing = site.rebalance.state === 'running'
  const code = site.defaultEc === 'none' ? undefined : site.defaultEc
  const gets = code ? `the erasure code ${code}, and is mirrored until it has had no writer for ${duration(s.ecDelaySec ?? 0)}` : plural(s.copies ?? 1, 'copy', 'copies')
  const line = (name: string, changes: Record<string, Change>, words: ComponentChildren, problem?: string) => (
    <li aria-label={name}><b>{name}</b><p>{words} {problem && <span class="problem">{problem}</span>}</p>{actions(changes)}</li>
  )
  const newest = site.backup.state === 'running' ? `Being written: ${bytes(Number(site.backup.bytes))} so far.` : b.newestMs ? `The newest is ${age(site.atMs - b.newestMs)} old${b.file ? `: ${b.file}` : ''}.` : 'None yet.'
  const schedule = b.dir ? `Every ${duration(b.everySec!)} to ${b.dir}, keeping ${b.keep}.` : 'For a schedule, start the MDS with --backup-dir.'
  return (
    <Panel id="protection" title="Protection and upkeep">
      <ul class="lines">
        {line('Backups', { 'Back up now': change.backup(b) }, `${newest} ${schedule}`, site.backup.error ?? b.problem)}
        {line('Copies', { Change: change.copies(site), 'Erasure code': change.coding(site) }, `A new file gets ${gets}.${copies ? ` The OSTs are in ${plural(copies.failure_domains, 'failure domain')}.` : ''}`)}
        {line('Rebuild', { Change: change.rebuild(site) }, `${copies?.files_left ? `${plural(copies.files_left, 'file')} and ${bytes(copies.bytes_left)} left.` : 'Idle.'} It begins when an OST has been down for ${duration(s.rebuildDelaySec ?? 0)}.`)}
        {line('Scrub', { 'Start or stop': change.scrub(site) }, <>Each target verifies its checksums regularly. <a href="#/targets">Targets</a> has the results.</>)}
        {line('Rebalance', balancing ? { Stop: change.rebalance('stop') } : { Start: change.rebalance('start') }, balancing ? 'Running.' : site.rebalance.files_done ? `The last one moved ${plural(Number(site.rebalance.files_done), 'file')}.` : 'Evens out how full the OSTs are.', site.rebalance.error)}
      </ul>
    </Panel>
  )
}

const nodeColumns: Column<JoinedNode>[] = [
  text('Node', 170, (n) => n.name),
  state((n) => n.state, (n) => nodeTones[n.state] ?? 'warn', 100),
  text('May be', 130, (n) => n.roles),
  text('Root', 60, (n) => (n.root || n.server_host ? 'yes' : 'no')),
  text('Address', 130, (n) => n.address),
  text('Joined', 165, (n) => n.joined && moment(Date.parse(n.joined))),
  text('Targets', 220, (n) => n.targets?.join(', ')),
  // An MDS has the authority's key, and never joins.
  buttons(95, (n) => n.joined && n.state !== 'revoked' && actions({ Revoke: change.revoke(n) })),
]

const nodemapColumns: Column<[string, Record<string, string>]>[] = [
  text('Nodemap', 120, ([name]) => name),
  text('Clients', 160, ([name, p]) => (name === 'default' ? 'all others' : p.ranges || undefined)),
  text('Switched on', 230, ([, p]) => ['admin_nodemap', 'trusted_nodemap', 'deny_unknown', 'readonly_mount'].filter((k) => p[k] === '1').join(', ') || undefined),
  text('Fileset', 110, ([, p]) => p.fileset || '/'),
  text('Idmaps', 250, ([, p]) => p.idmap?.slice(1, -1).replace(/\{ idtype: (\w+), client_id: (\S+), fs_id: (\S+) \}/g, '$1 $2:$3') || undefined),
  buttons(270, ([name, p]) => actions(change.nodemapChanges(name, p))),
]

/** What runs where, and all that changes it. */
export function ClusterPage() {
  const { answer: site, problem } = useAnswer<Site>(api('cluster'), 2000)
  const { overview, health } = useStore(live)
  if (!site || !overview) return <Waiting problem={problem} />
  const hosts = new Map<string, Process[]>()
  for (const p of site.processes) hosts.set(p.host, [...(hosts.get(p.host) ?? []), p])
  const servers = site.processes.filter((p) => p.roles.some((role) => role !== 'client'))
  const drawn = [...hosts].slice(0, new Set(servers.map((p) => p.host)).size + clientHosts)
  const maintained: Record<string, Change> = site.maintenance ? { 'End maintenance': leaveMaintenance(site.maintenance.name) } : {}
  const poolColumns: Column<[string, string[]]>[] = [
    text('Pool', 110, ([name]) => name),
    text('OSTs', 400, ([, osts]) => osts.join(', ')),
    buttons(150, ([name]) => actions({ Edit: change.pool(site, name), Destroy: change.destroyPool(name) })),
  ]
  return (
    <>
      <Verdict health={health ?? overview.health} sub={`${plural(servers.length, 'server')} and ${plural(overview.traffic?.clients ?? 0, 'client')} on ${plural(hosts.size, 'host')}`} />
      <FirstSteps />
      <Panel id="hosts" title="Hosts" json={site} tools={actions({ ...maintained, 'Add a host': join('host'), 'Add an OSS': join('oss'), 'Add a client': join('client'), 'Add a replica': join('mds') })}>
        <div class="hosts">
          {drawn.map(([name, processes]) => <Host key={name} name={name} processes={processes} group={overview.group} />)}
          {drawn.length < hosts.size && <a href="#/clients">All clients</a>}
        </div>
      </Panel>
      <Protection site={site} />
      <Upkeep site={site} />
      <Table id="nodes" title="Nodes" note="who holds a certificate" rows={site.nodes} columns={nodeColumns} />
      <Table id="pools" title="Pools" rows={Object.entries(site.pools)} columns={poolColumns} empty="No pools: any file may use any OST." tools={actions({ 'New pool': change.pool(site) })} />
      <Table id="nodemaps" title="Nodemaps" note={site.nodemapsActive ? 'in force' : 'not in force'} rows={Object.entries(site.nodemaps)} columns={nodemapColumns}
        tools={actions({ 'New nodemap': change.newNodemap, [site.nodemapsActive ? 'Turn off' : 'Turn on']: change.switchNodemaps(!site.nodemapsActive) })} />
    </>
  )
}
