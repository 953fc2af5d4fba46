import { ChangeButton, type Change } from '../components/dialog'
import { Waiting } from '../components/panel'
import { buttons, figure, state, Table, text, type Column } from '../components/table'
import { Cell, Verdict } from '../components/verdict'
import { api, send } from '../lib/api'
import { live, nameOf } from '../lib/feed'
import { age, perSecond, plural, sum, seconds } from '../lib/format'
import { useStore } from '../lib/store'
import type { Import, RecoveryTarget } from '../lib/types'
import { troubleFirst } from './targets'

const states: Record<string, string> = { INACTIVE: 'in service', COMPLETE: 'in service', WAITING_FOR_CLIENTS: 'waiting' }

const recovers = (t: RecoveryTarget): boolean => t.time_remaining_sec !== undefined && !t.stale

const abort = (target: string): Change => ({
  title: 'Abort recovery',
  plan: () => ({
    words: `${target} stops waiting. Clients that are not back are evicted, and their uncommitted changes are lost.`,
    run: () => send('POST', api('recovery/abort'), { target }),
  }),
})

const progress: Column<RecoveryTarget>[] = [
  text('Target', 150, (t) => t.name),
  state((t) => states[t.status] ?? t.status.toLowerCase(), (t) => t.tone),
  figure('Expected', (t) => t.clients.known),
  figure('Back', (t) => t.clients.connected),
  figure('Done', (t) => t.clients.completed),
  figure('Evicted', (t) => t.clients.evicted),
  figure('Queued', (t) => t.queued_requests),
  figure('Replayed', (t) => t.replayed_requests),
  figure('Refused', (t) => t.refused_requests),
  figure('Duration', (t) => t.duration_sec, seconds),
  figure('Time left', (t) => t.time_remaining_sec, seconds),
  buttons(90, (t) => recovers(t) && <ChangeButton change={abort(t.name)}>Abort</ChangeButton>),
]

const transactions: Column<RecoveryTarget>[] = [
  text('Target', 150, (t) => t.name),
  text('Last transno', 160, (t) => (t.stale ? undefined : t.last_transno)),
  text('Last committed', 160, (t) => (t.stale ? undefined : t.last_committed)),
  figure('Not on disk', (t) => t.uncommitted),
  figure('commit_on_sharing', (t) => t.cos?.mode),
  figure('Commits forced', (t) => t.cos?.forced_commits),
  figure('Time waited', (t) => t.cos?.waited_sec, seconds),
]

export const importColumns = (atMs: number): Column<Import>[] => [
  text('Target', 150, (i) => i.target),
  state((i) => (i.active ? i.state.replace('FULL', 'connected').toLowerCase().replaceAll('_', ' ') : 'deactivated'), (i) => i.tone),
  figure('For', (i) => atMs - i.since, age),
  figure('In flight', (i) => i.rpcs_in_flight),
  figure('To replay', (i) => i.replay_requests),
  figure('Reconnects', (i) => i.reconnects),
  figure('Evictions', (i) => i.evictions),
  text('Address or error', 200, (i) => i.error ?? i.address),
]

/** How far targets are in getting their clients back, and what a crash would have to replay. */
export function RecoveryPage() {
  const { recovery: view } = useStore(live)
  if (!view) return <Waiting />
  const json = api('recovery')
  const rows = troubleFirst(view.targets)
  const current = rows.filter((t) => !t.stale)
  const open = rows.filter(recovers)
  const missing = open.flatMap((t) => t.clients.missing.map((client) => ({ client, target: t.name })))
  return (
    <>
      <Verdict health={view.health} sub="After a restart, a target waits for its clients to replay what was not on its disk.">
        <Cell name="In recovery" value={open.length}>{`of ${plural(rows.length, 'target')}`}</Cell>
        <Cell name="Time left" value={open.length > 0 ? Math.max(...open.map((t) => t.time_remaining_sec!)) : undefined} say={seconds}>for missing clients</Cell>
        <Cell name="Not on disk yet" value={sum(current, (t) => t.uncommitted)}>transactions</Cell>
        <Cell name="Commits forced" value={sum(current, (t) => t.cos?.forced_per_sec)} say={perSecond}>by sharing</Cell>
      </Verdict>
      <Table id="recovery" title="Last recovery" note="clients, then requests" json={json} rows={rows} columns={progress} />
      {missing.length > 0 && <Table id="missing" title="Missing clients" json={json} rows={missing} columns={[text('Client', 250, (m: { client: string }) => m.client), text('Awaited by', 150, (m: { target: string }) => m.target)]} />}
      <Table id="transactions" title="Transactions" json={json} rows={rows} columns={transactions} />
      <Table id="imports" title="Connections" note="of servers, and those of clients that are down" json={json} rows={troubleFirst(view.imports)} columns={[...importColumns(view.atMs), text<Import>('From', 200, (i) => nameOf(i.node) ?? i.name)]} />
    </>
  )
}
