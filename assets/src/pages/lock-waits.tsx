import { Switch } from '../components/choice'
import { Panel } from '../components/panel'
import { figure, link, Table, text, type Column } from '../components/table'
import { api } from '../lib/api'
import { age, count, nanoseconds } from '../lib/format'
import { here, useChoice } from '../lib/route'
import type { Namespace } from '../lib/namespace'
import type { Asker, Histogram, LockWait } from '../lib/types'
import { keyOf, mountOf, userOf, whoOf } from './lock-queues'

const forms: [string, string][] = [['graph', 'Graph'], ['table', 'Table']]
const pathOf = (w: LockWait): string => w.paths?.[0] ?? w.resource

const waitColumns: Column<LockWait>[] = [
  text('Waiting user', 110, (w) => userOf(w.waiter_by)),
  text('Waiting job', 120, (w) => w.waiter_by.job),
  text('Waiter', 200, (w) => w.waiter),
  link('Resource', 220, pathOf, (w) => here({ resource: keyOf(w) })),
  text('Holding user', 110, (w) => userOf(w.holder_by)),
  text('Holding job', 120, (w) => w.holder_by.job),
  text('Holder', 200, (w) => w.holder),
  figure('For', (w) => w.ms, age),
]

const box = { width: 320, gap: 100, step: 34, rows: 3, letters: 46 }

/** The end of a name tells most. */
const shorten = (name: string, letters = box.letters): string => (name.length > letters ? '…' + name.slice(1 - letters) : name)

/** What fits a box of a user, job and mount, and of the words after them. The mount gives way first. */
function partyWords(client: string, by: Asker, after: string): string {
  const [whole, mount] = [whoOf(client, by), mountOf(client)]
  const room = box.letters - after.length
  const before = whole.slice(0, whole.length - mount.length)
  const kept = before.length > room - 10 ? before.slice(0, room - 12) + '… ' : before
  return kept + shorten(mount, room - kept.length) + after
}

/** The wait-for graph: waiters, what they want, who holds it. A holder that waits itself is marked like a waiter. */
export function WaitGraph({ waits }: { waits: LockWait[] }) {
  const panel = { id: 'waits', title: 'Who waits for whom', json: api('locks'), tools: <Switch name="waits.as" label="Form" options={forms} /> }
  const empty = 'Nothing has waited longer than a second.'
  if (useChoice('waits.as') === 'table') return <Table {...panel} steady size={5} rows={waits} columns={waitColumns} empty={empty} />
  const ends = (w: LockWait): string[] => [whoOf(w.waiter, w.waiter_by), keyOf(w), whoOf(w.holder, w.holder_by)]
  const layers: string[][] = [[], [], []]
  const drawn = waits.filter((w) => {
    if (ends(w).some((name, i) => !layers[i]!.includes(name) && layers[i]!.length === box.rows)) return false
    ends(w).forEach((name, i) => layers[i]!.includes(name) || layers[i]!.push(name))
    return true
  })
  const x = (layer: number): number => layer * (box.width + box.gap)
  const y = (layer: number, name: string): number => 38 + box.step * layers[layer]!.indexOf(name)
  const edge = (w: LockWait, i: number) => {
    const [left, from, to] = [x(i) + box.width, y(i, ends(w)[i]!), y(i + 1, ends(w)[i + 1]!)]
    return <path d={`M${left} ${from}C${left + 50} ${from} ${left + 50} ${to} ${x(i + 1) - 2} ${to}m-6 -4l6 4l-6 4`} />
  }
  const node = (name: string, i: number) => {
    const w = drawn.find((w) => ends(w)[i] === name)!
    const words = [`${name}, ${age(w.ms)}`, pathOf(w), name][i]!
    const short = [partyWords(w.waiter, w.waiter_by, `, ${age(w.ms)}`), shorten(pathOf(w)), partyWords(w.holder, w.holder_by, '')][i]!
    return (
      <a href={here({ resource: keyOf(w) })} class={waits.some((w) => ends(w)[0] === name) ? 'waiter' : i === 2 ? 'holder' : undefined}>
        <title>{words}</title>
        <rect x={x(i)} y={y(i, name) - 13} width={box.width} height="26" rx="6" />
        <text x={x(i) + 10} y={y(i, name) + 4}>{short}</text>
      </a>
    )
  }
  return (
    <Panel {...panel} note={drawn.length < waits.length ? `the ${drawn.length} longest of ${waits.length} waits; the table has all` : 'waits longer than a second'}>
      <div class="picture">
        <svg class="waits" viewBox="-1 0 1162 122" role="group" aria-label="Wait-for graph">
          {(waits.length > 0 ? ['Waiter', 'wants', 'held by'] : [empty]).map((word, i) => <text class="caption" x={x(i)} y="14">{word}</text>)}
          {drawn.map((w) => [edge(w, 0), edge(w, 1)])}
          {layers.map((names, i) => names.map((name) => node(name, i)))}
        </svg>
      </div>
    </Panel>
  )
}

/** The ends of the classes in nanoseconds: each is two buckets of the servers' histograms. */
const classes = [...Array.from({ length: 10 }, (_, i) => 2 ** (14 + 2 * i)), Infinity]

function spread(all: (Histogram | undefined)[]): number[] {
  const counts = classes.map(() => 0)
  for (const [end, n] of all.flatMap((t) => t?.buckets ?? [])) counts[classes.findIndex((c) => !(Number(end) > c))]! += Number(n)
  return counts
}

/** How long requests waited, and how long clients took to answer blocking ASTs. */
export function WaitTimes({ namespaces }: { namespaces: Namespace[] }) {
  const panel = { id: 'times', title: 'How long it took', note: 'all lock servers, since they started', json: api('locks'), tools: <Switch name="times.as" label="Form" options={forms} /> }
  const series = Object.entries({ 'Waits for a lock': spread(namespaces.map((n) => n.wait_time)), 'Replies to call-backs': spread(namespaces.map((n) => n.ast_time)) })
  const label = (i: number): string => (classes[i] === Infinity ? 'longer' : nanoseconds(classes[i]!).replace(/\.\d+/, ''))
  if (useChoice('times.as') === 'table') {
    return <Table {...panel} rows={[...classes.keys()]} columns={[text('Up to', 100, (i) => classes[i], label), ...series.map(([name, counts]) => figure(name, (i: number) => counts[i]))]} />
  }
  return (
    <Panel {...panel}>
      <div class="spreads">
        {series.map(([name, counts]) => (
          <div class="picture">
            <h3 class="plot-title">{name}</h3>
            <div class="classes num" role="img" aria-label={counts.map((n, i) => `${label(i)}: ${n}`).join(', ')}>
              {counts.map((n, i) => (
                <div>
                  <b>{n > 0 && count(n)}</b>
                  <i style={{ transform: `scaleY(${n && Math.max(n / Math.max(...counts), 0.02)})` }} />
                  {label(i)}
                </div>
              ))}
            </div>
          </div>
        ))}
      </div>
    </Panel>
  )
}
