import { Close, Details, Switch } from '../components/choice'
import { ChangeButton } from '../components/dialog'
import { Waiting } from '../components/panel'
import { Plots, type Row } from '../components/plots'
import { buttons, figure, link, share, state, Table, text, type Column } from '../components/table'
import { Cell, Verdict } from '../components/verdict'
import { api, useAnswer } from '../lib/api'
import { age, bytes, count, duration, nanoseconds, plural } from '../lib/format'
import { here, useChoice } from '../lib/route'
import type { Grace, Quota, QuotaID, QuotaShare } from '../lib/types'
import { graceChange, limitsChange, quotaKinds } from './quota-changes'

/** quotaIDs of package dash. */
const listedMax = 256

const keyOf = (q: QuotaID): string => `${q.kind}:${q.id}`
const nameOf = (q: QuotaID): string => `${quotaKinds[q.kind]} ${q.id}${q.name ? ` (${q.name})` : ''}`

function graceLeft(q: QuotaID, atMs: number): number | undefined {
  const ends = Math.min(q.space.grace_ends_ms ?? Infinity, q.inodes.grace_ends_ms ?? Infinity)
  return ends === Infinity ? undefined : Math.max(0, ends - atMs)
}

/** A soft limit is the nearest, also while its grace time lets the use go on. */
function ofNearestLimit({ space, inodes }: QuotaID): number | undefined {
  const shares = [space, inodes].filter((u) => u.soft || u.hard).map((u) => u.used / (u.soft || u.hard))
  return shares.length > 0 ? Math.max(...shares) : undefined
}

const largestColumns: Column<QuotaID>[] = [
  text('Who', 260, nameOf),
  figure('Space', (q) => q.space.used, bytes),
  figure('Inodes', (q) => q.inodes.used),
  share('Of nearest limit', ofNearestLimit, 0.8, 1),
  text('Note', 240, (q) => (q.missing ? 'inexact: a target did not answer' : undefined)),
  buttons(110, (q) => q.id !== 0 && <ChangeButton change={limitsChange(q)}>Limit</ChangeButton>),
]

const kinds: [string, string][] = [['usr', 'Users'], ['grp', 'Groups'], ['prj', 'Projects']]

const idColumns = (atMs: number): Column<QuotaID>[] => [
  link('Who', 195, (q) => nameOf(q) + (q.default ? ' (default)' : ''), (q) => here({ id: keyOf(q) })),
  state((q) => (q.tone === 'bad' ? 'at the limit' : q.above ? 'above soft' : q.near ? 'near a limit' : q.missing ? 'not known' : 'has room'), (q) => (q.missing && q.tone === 'ok' ? 'idle' : q.tone)),
  share('Of nearest limit', ofNearestLimit, 0.8, 1),
  figure('Space', (q) => q.space.used, bytes),
  figure('Soft', (q) => q.space.soft || undefined, bytes),
  figure('Hard', (q) => q.space.hard || undefined, bytes),
  figure('Inodes', (q) => q.inodes.used),
  figure('Soft inodes', (q) => q.inodes.soft || undefined),
  figure('Hard inodes', (q) => q.inodes.hard || undefined),
  figure('Grace left', (q) => graceLeft(q, atMs), age),
  buttons(80, (q) => <ChangeButton change={limitsChange(q)}>Edit</ChangeButton>),
]

const byTarget: Column<QuotaShare>[] = [
  text('Target', 200, (t) => t.name + (t.missing ? ' (did not answer)' : '')),
  figure('Used', (t) => (t.missing ? undefined : t.bytes), bytes),
  figure('Granted', (t) => t.granted, bytes),
  figure('Inodes', (t) => (t.missing ? undefined : t.inodes)),
]

const graces: Column<Grace>[] = [
  text('Kind', 90, (g) => quotaKinds[g.kind]),
  figure('Space', (g) => g.spaceSec, duration),
  figure('Inodes', (g) => g.inodesSec, duration),
  buttons(80, (g) => <ChangeButton change={graceChange(g)}>Edit</ChangeButton>),
]

const usage: Row[] = [
  { title: 'Space', lines: { usedBytes: 'used' }, say: bytes },
  { title: 'Inodes', lines: { usedInodes: 'used' }, say: count },
]

/** Who is near a limit, of what, and where it is used. */
export function QuotaPage() {
  const json = api('quota')
  // Not from the live feed: this route is passed on to the quota master, wherever that runs.
  const { answer: view, problem } = useAnswer<Quota>(json, 2500)
  const [chosen, kind] = [useChoice('id'), useChoice('largest.of', 'usr')]
  if (!view) return <Waiting problem={problem} />
  const { ids } = view
  const one = ids.find((q) => keyOf(q) === chosen)
  return (
    <>
      <Verdict health={view.health} sub={`${ids.length < listedMax ? `${plural(ids.length, 'id')} with limits` : `Only the ${listedMax} ids nearest to a limit are listed and counted`}. Pick one to see its history and its targets.`}>
        <Cell name="At a limit" value={ids.filter((q) => q.tone === 'bad').length}>cannot write more</Cell>
        <Cell name="Near one" value={ids.filter((q) => q.near && q.tone !== 'bad').length}>from 80 % of the nearest</Cell>
        <Cell name="Writes refused" value={view.refused_writes}>with EDQUOT</Cell>
        <Cell name="Creates refused" value={view.refused_creates}>with EDQUOT</Cell>
        <Cell name="Shares asked for" value={view.acquired}>{view.recalls !== undefined && `${count(view.recalls)} taken back`}</Cell>
        <Cell name="Accounting cost" value={view.acquire_ns} say={nanoseconds}>spent asking for shares</Cell>
      </Verdict>
      <Table id="ids" title="Users, groups and projects" note="above a limit first, then nearest to one" json={json} rows={ids} columns={idColumns(view.atMs)} empty="Nobody has a limit." tools={<ChangeButton change={limitsChange()}>Set limits</ChangeButton>} />
      {one && (
        <Details of={chosen}>
          <Plots id="usage" title={nameOf(one)} of={chosen} sparse rows={usage} tools={<Close name="id" />} />
          <Table id="shares" title="By target" note={`${bytes(one.granted)} granted, qunit ${bytes(one.qunit)}`} json={json} rows={one.targets} columns={byTarget} />
        </Details>
      )}
      <Table id="largest" title="Who uses the most" note="with or without limits" json={json} rows={(view.largest ?? []).filter((q) => q.kind === kind)} columns={largestColumns}
        tools={<Switch name="largest.of" label="Kind" options={kinds} />} empty={view.largest_problem ?? 'Nobody uses anything.'} />
      <p class="legend">Space counts every copy: a file of 1 GiB with two copies uses 2 GiB of its owner's quota.</p>
      <Table id="grace" title="Grace times" note="how long a soft limit may be exceeded" json={json} rows={view.grace ?? []} columns={graces} />
      <Plots id="all" title="The whole file system" of="cluster" rows={usage} />
    </>
  )
}
