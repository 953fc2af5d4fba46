import { Details, NodeChoice } from '../components/choice'
import { Waiting } from '../components/panel'
import { Plots, type Row } from '../components/plots'
import { figure, link, Table, text, type Column } from '../components/table'
import { Cell, SeriesCell, Verdict } from '../components/verdict'
import { api, useAnswer } from '../lib/api'
import { live } from '../lib/feed'
import { age, hitShare, nanoseconds, percent, perSecond, plural, sum } from '../lib/format'
import { namespacesOf, type Namespace } from '../lib/namespace'
import { here, useChoice } from '../lib/route'
import { useStore } from '../lib/store'
import type { Histogram, LockResource, Locks, Party } from '../lib/types'
import { keyOf, Queues, subjectOf, whoOf } from './lock-queues'
import { WaitGraph, WaitTimes } from './lock-waits'

const activity: Row[] = [
  { title: 'Locks', lines: { lockGrant: 'granted', lockCancel: 'cancelled' }, say: perSecond },
  { title: 'Conflicts', lines: { lockCallBack: 'called back', lockWait: 'had to wait' }, say: perSecond },
]

const parties = (all: Party[]): string | undefined => [...new Set(all.map((p) => `${p.mode} ${whoOf(p.for ?? p.client, p)}`))].join(', ') || undefined

/** As many parties as fit, and a link to the resource's queues, which have all. */
function partiesCell(r: LockResource, listed: Party[], all: number) {
  return (
    <span class="parties">
      <span>{parties(listed)}{all > 1 && ', '}</span>
      {all > 1 && <a href={here({ resource: keyOf(r) })}>all {all}</a>}
    </span>
  )
}

const lockless = (r: LockResource): string | undefined => (r.contended && r.type === 'extent' ? 'lockless: the OST locks for each request' : undefined)

const contended: Column<LockResource>[] = [
  link('Resource', 240, subjectOf, (r) => here({ resource: keyOf(r) })),
  text('Target', 85, (r) => /(MDT|OST)[0-9a-f]{4}/.exec(r.namespace)?.[0] ?? r.namespace),
  text('Lock', 115, (r) => (r.name ? 'name' : r.stripe === undefined ? r.type : `${r.type}, stripe ${r.stripe}`)),
  figure('Waiting', (r) => r.waiting),
  figure('Conflicts', (r) => r.conflicts),
  text('Held by', 300, (r) => parties(r.holders) ?? lockless(r), (r) => (r.holders.length > 0 ? partiesCell(r, r.holders, r.granted) : lockless(r))),
  text('Wanted by', 280, (r) => parties(r.waiters), (r) => partiesCell(r, r.waiters, r.waiting)),
]

const name = text<Namespace>('Namespace', 230, (n) => n.namespace + (n.stale ? ` (stale, ${age(n.ageMs ?? 0)})` : ''))
const took = (t: Histogram | undefined, which: 'p50Ns' | 'p99Ns'): number | undefined => (t?.count ? t[which] : undefined)

const counts: Column<Namespace>[] = [
  name,
  figure('Locks', (n) => n.lock_count),
  figure('Leases', (n) => n.lease_count),
  figure('Leased files', (n) => n.leased_files),
  figure('Resources', (n) => n.resource_count),
  figure('Queued', (n) => n.lock_waiting_count),
  figure('Grants', (n) => n.per_sec?.granted, perSecond),
  figure('Converts', (n) => n.per_sec?.converted, perSecond),
  figure('Cancels', (n) => n.per_sec?.cancelled, perSecond),
  figure('Pool limit', (n) => n.pool?.limit),
  figure('Locks planned', (n) => n.pool?.grant_plan),
]

const conflicts: Column<Namespace>[] = [
  name,
  figure('Waits', (n) => n.waited),
  figure('Wait median', (n) => took(n.wait_time, 'p50Ns'), nanoseconds),
  figure('Wait p99', (n) => took(n.wait_time, 'p99Ns'), nanoseconds),
  figure('Call-backs', (n) => n.blocking_asts),
  figure('Reply median', (n) => took(n.ast_time, 'p50Ns'), nanoseconds),
  figure('Reply p99', (n) => took(n.ast_time, 'p99Ns'), nanoseconds),
  figure('Contended', (n) => n.contention_events),
  figure('Timeouts', (n) => n.lock_timeouts),
  figure('Evictions', (n) => n.evictions),
]

const caches: Column<Namespace>[] = [
  name,
  figure('Locks', (n) => n.lock_count),
  figure('Leases', (n) => n.lease_count),
  figure('Leased files', (n) => n.leased_files),
  figure('Unused', (n) => n.lock_unused_count),
  figure('Unused limit', (n) => n.lru_size),
  figure('Kept for', (n) => n.lru_max_age, age),
  figure('Hits', (n) => hitShare(n.lock_lru_hits, n.lock_lru_misses), percent),
  figure('Enqueue p99', (n) => took(n.ldlm_enqueue, 'p99Ns'), nanoseconds),
  figure('Called back', (n) => n.ldlm_bl_callback),
  figure('Evictions', (n) => n.evictions),
]

/** Who waits for which lock, who holds it, and how lock servers and caches fare. */
export function LocksPage() {
  const { locks } = useStore(live)
  const [chosen, node] = [useChoice('resource'), useChoice('node')]
  const other = useAnswer<Locks>(node ? api('locks', { node }) : null, 2000)
  if (!locks) return <Waiting />
  const json = api('locks')
  const servers = namespacesOf(locks).filter((n) => n.side === 'server')
  const current = servers.filter((n) => !n.stale)
  const waiting = sum(current, (n) => n.lock_waiting_count)
  const mirrors = namespacesOf(node ? other.answer : locks).filter((n) => n.side === 'client')
  return (
    <>
      <Verdict health={locks.health} sub={`${plural(servers.length, 'lock server')}. Pick a resource to see its queues.`}>
        <Cell name="Locks" value={sum(current, (n) => n.lock_count)}>{`on ${plural(sum(current, (n) => n.resource_count) ?? 0, 'resource')}`}</Cell>
        <Cell name="Directory leases" value={sum(current, (n) => n.lease_count)}>{`${plural(sum(current, (n) => n.leased_files) ?? 0, 'file')}, ${sum(current, (n) => n.exclusive_leases) ?? 0} exclusive`}</Cell>
        <Cell name="Waiting" value={waiting}>{locks.waits?.[0] && `the longest for ${age(locks.waits[0].ms)}`}</Cell>
        <SeriesCell name="Granted" series="lockGrant" say={perSecond} />
        <SeriesCell name="Called back" series="lockCallBack" say={perSecond} />
        <SeriesCell name="Had to wait" series="lockWait" say={perSecond} />
        <Cell name="Evictions" value={sum(servers, (n) => n.evictions)}><a href="#/events?kind=eviction">Who, and why</a></Cell>
      </Verdict>
      <Table id="resources" title="Most contended" json={json} steady size={5} rows={locks.resources} columns={contended} empty="No resource was fought over in the last seconds." />
      {chosen && <Details of={chosen}><Queues key={chosen} chosen={chosen} now={locks.resources.find((r) => keyOf(r) === chosen)} /></Details>}
      <WaitGraph waits={locks.waits ?? []} />
      <Plots id="activity" title="Activity" of="cluster" now rows={activity} />
      <WaitTimes namespaces={current} />
      <Table id="namespaces" title="Lock servers" json={json} rows={servers} columns={counts} />
      <Table id="conflicts" title="Waits and call-backs" note="since each target started" json={json} rows={servers} columns={conflicts} />
      <Table id="caches" title="Lock caches" json={api('locks', { node })} tools={<NodeChoice none="This process" />} rows={mirrors} columns={caches} empty={other.problem ?? 'Choose a client to see the locks that it keeps.'} />
    </>
  )
}
