import { Close, Details } from '../components/choice'
import { Waiting } from '../components/panel'
import { Plots, type Row } from '../components/plots'
import { figure, link, share, state, Table, text, type Column } from '../components/table'
import { Cell, Verdict } from '../components/verdict'
import { api } from '../lib/api'
import { live, nameOf } from '../lib/feed'
import { age, bytes, fullness, milli, moment, nanoseconds, percent, permille, perSecond, rate } from '../lib/format'
import { address, useChoice } from '../lib/route'
import { useStore } from '../lib/store'
import type { Damaged, Scrub, Target, TargetCard, Tone } from '../lib/types'

const name = link<Target | TargetCard>('Target', 150, (t) => t.name, (t) => address('targets', { target: t.name }))

export const targetColumns: Column<Target | TargetCard>[] = [
  name,
  state((t) => t.state, (t) => t.tone),
  share('Space used', (t) => t.space && fullness(t.space)),
  figure('Left', (t) => t.space?.availBytes, bytes),
  figure('Size', (t) => t.space?.totalBytes, bytes),
  figure('Inodes used', (t) => t.inodes && t.inodes.total - t.inodes.free),
  figure('Inodes left', (t) => t.inodes?.free),
  figure('Reading', (t) => t.readPerSec, rate),
  figure('Writing', (t) => t.writePerSec, rate),
]

/** Of many targets, those in trouble belong on the first page. */
export function troubleFirst<T extends { tone: Tone; stale?: boolean }>(all: T[]): T[] {
  const well = (t: T): number => Number(t.tone === 'ok' && !t.stale)
  return all.toSorted((a, b) => well(a) - well(b))
}

const spaces: Column<TargetCard>[] = [...targetColumns.slice(0, 2), text('Failure domain', 130, (t: TargetCard) => t.failureDomain), ...targetColumns.slice(2)]

const requests: Column<TargetCard>[] = [
  name,
  figure('Requests', (t) => t.opsPerSec, perSecond),
  figure('Median', (t) => t.service?.p50Ns, nanoseconds),
  figure('p99', (t) => t.service?.p99Ns, nanoseconds),
  figure('Longest', (t) => t.service?.maxNs, nanoseconds),
  figure('Exports', (t) => t.exports),
  figure('Granted', (t) => t.grantedBytes, bytes),
  figure('Dirty', (t) => t.dirtyBytes, bytes),
]

const stores: Column<TargetCard>[] = [
  name,
  figure('Commits', (t) => t.store?.commits),
  figure('Last txg', (t) => t.store?.lastTransactions),
  figure('Its size', (t) => t.store?.lastBytes, bytes),
  figure('Commit median', (t) => t.store?.commit?.p50Ns, nanoseconds),
  figure('Commit p99', (t) => t.store?.commit?.p99Ns, nanoseconds),
  figure('Flush p99', (t) => t.store?.flush?.p99Ns, nanoseconds),
  figure('Database', (t) => t.store?.fileBytes, bytes),
  figure('Free pages', (t) => t.store?.freePages),
  figure('Freelist', (t) => t.store?.freelistBytes, bytes),
  figure('Oldest read', (t) => t.store?.oldestReadMs, age),
]

const scrubTones: Record<Scrub['state'], Tone> = { idle: 'ok', running: 'busy', stopped: 'idle', failed: 'bad' }
const when = (time?: string): string | undefined => time && moment(Date.parse(time))

const scrubs: Column<TargetCard>[] = [
  name,
  state((t) => (t.scrub?.yielding ? 'yielding' : (t.scrub?.state ?? 'unknown')), (t) => (t.scrub ? scrubTones[t.scrub.state] : 'idle')),
  figure('Progress', (t) => (t.scrub && t.scrub.state !== 'idle' ? t.scrub.percent / 100 : undefined), percent),
  figure('To read', (t) => t.scrub?.total_bytes, bytes),
  text('Last completed', 175, (t) => when(t.scrub?.last?.completed)),
  text('Next', 175, (t) => when(t.scrub?.next)),
  figure('Damaged files', (t) => t.scrub?.damaged_files),
  figure('Damaged records', (t) => t.scrub?.damaged_ranges),
]

const damage: Column<Damaged & { target: string }>[] = [
  text('File', 320, (d) => d.path ?? d.fid ?? d.object ?? 'the database'),
  text('Target', 150, (d) => d.target),
  text('Kind', 90, (d) => d.kind),
  text('What is wrong', 480, (d) => d.detail),
]

const machines: Column<TargetCard>[] = [
  text('Server', 240, (t) => nameOf(t.node) ?? t.host),
  figure('CPU', (t) => t.machine?.cpuPermille, permille),
  figure('Waiting for disk', (t) => t.machine?.iowaitPermille, permille),
  figure('Load', (t) => t.machine?.loadMilli, milli),
  figure('Memory used', (t) => t.machine?.memoryUsedBytes, bytes),
  figure('Memory', (t) => t.machine?.memoryTotalBytes, bytes),
]

const past: Row[] = [
  { title: 'Data', lines: { write: 'written', read: 'read' }, say: rate },
  { title: 'Requests', lines: { ops: 'served' }, say: perSecond },
  { title: 'Space', lines: { usedBytes: 'used' }, say: bytes },
]

const thisHost: Row[] = [
  { title: 'CPU', lines: { cpu: 'busy', iowait: 'waiting for disk' }, say: permille },
  { title: 'Disk', lines: { diskWrite: 'written', diskRead: 'read' }, say: rate },
  { title: 'Network', lines: { netReceive: 'received', netSend: 'sent' }, say: rate },
]

/** Which target is full, busy or slow, and whether its store or its host is the cause. */
export function TargetsPage() {
  const { targets: view, host } = useStore(live)
  const chosen = useChoice('target')
  if (!view) return <Waiting />
  const rows = troubleFirst(view.targets)
  const json = api('targets')
  const damaged = rows.flatMap((t) => (t.scrub?.damaged ?? []).map((d) => ({ ...d, target: t.name })))
  const most = (title: string, of: (t: TargetCard) => number | undefined, say: (v: number) => string) => {
    const [first] = rows.filter((t) => !t.stale && of(t) !== undefined).sort((a, b) => of(b)! - of(a)!)
    return <Cell name={title} value={first && of(first)} say={say}>{first?.name}</Cell>
  }
  return (
    <>
      <Verdict health={view.health} sub="Pick a target to see its history.">
        {most('Fullest', (t) => t.space && fullness(t.space), percent)}
        {most('Busiest', (t) => t.opsPerSec, perSecond)}
        {most('Slowest requests, p99', (t) => t.service?.p99Ns, nanoseconds)}
        {most('Slowest commits, p99', (t) => t.store?.commit?.p99Ns, nanoseconds)}
      </Verdict>
      {chosen && <Details of={chosen}><Plots id="target" title={chosen} of={chosen} rows={past} tools={<Close name="target" />} /></Details>}
      {damaged.length > 0 && <Table id="damaged" title="Damaged files" note="the oldest finds; lfs find --damaged lists all" json={json} rows={damaged} columns={damage} />}
      <Table id="targets" title="Space and traffic" json={json} rows={rows} columns={spaces} />
      <Table id="requests" title="Requests and grants" note="times since the target started" json={json} rows={rows} columns={requests} />
      <Table id="stores" title="Stores" note="a txg is the transactions of one commit" json={json} rows={rows} columns={stores} />
      <Table id="scrubs" title="Scrub" note="each target verifies its checksums once a week" json={json} rows={rows} columns={scrubs} />
      <Table id="machines" title="Hosts" json={json} rows={[...new Map(rows.map((t) => [t.node ?? t.host, t])).values()]} columns={machines} />
      <Plots id="host" title={`This host, ${host?.names.name ?? 'unnamed'}`} now rows={thisHost} />
    </>
  )
}
