// The one table of all pages. Columns have fixed widths and rows one line, so that nothing moves when figures change.

import type { ComponentChildren } from 'preact'
import { saveCSV, type Value } from '../lib/csv'
import { age, count, percent, units } from '../lib/format'
import { choose, useChoice } from '../lib/route'
import type { Origin, Tone } from '../lib/types'
import { Bar } from './bar'
import { Panel, type PanelProps } from './panel'
import { Status } from './status'

export interface Column<T> {
  name: string
  /** The least width in pixels; spare room is shared in proportion. */
  width: number
  /** What is sorted, filtered and exported. A column of buttons has none. */
  value?: (row: T) => Value
  show?: ((row: T) => ComponentChildren) | undefined
  /** Makes the column one of figures: aligned right, and empty in a stale row. */
  say?: (v: number) => string
}

export const text = <T,>(name: string, width: number, value: (row: T) => Value, show?: (row: T) => ComponentChildren): Column<T> => ({ name, width, value, show })

export const figure = <T,>(name: string, value: (row: T) => number | undefined, say = count): Column<T> => ({ name, width: Math.max(say === count ? 70 : 92, 26 + 6.4 * name.length), value, say })

export const link = <T,>(name: string, width: number, value: (row: T) => string, to: (row: T) => string): Column<T> =>
  text(name, width, value, (row) => <a href={to(row)}>{value(row)}</a>)

export const buttons = <T,>(width: number, show: (row: T) => ComponentChildren): Column<T> => ({ name: 'Change', width, show })

/** A share of a whole, as a bar and in per cent. */
export const share = <T,>(name: string, value: (row: T) => number | undefined, warnAt = 0.85, badAt = 0.95): Column<T> => ({
  ...figure(name, value, percent),
  width: 140,
  show: (row) => (
    <span class="share">
      <Bar share={value(row)!} warnAt={warnAt} badAt={badAt} />
      <span>{percent(value(row)!)}</span>
    </span>
  ),
})

/** The state by shape and word; of a process that has stopped reporting, the age instead. */
export function state<T extends object>(word: (row: T) => string, tone: (row: T) => Tone, width = 130): Column<T> {
  const down = (row: T): boolean => 'down' in row && row.down === true
  const value = (row: T): string => (down(row) || isStale(row) ? `${down(row) ? 'down' : 'stale'}, ${age((row as Origin).ageMs ?? 0)}` : word(row))
  return text('State', width, value, (row) => <Status look={down(row) && tone(row) !== 'idle' ? 'bad' : isStale(row) ? 'stale' : tone(row)} word={value(row)} />)
}

const isStale = (row: unknown): boolean => (row as Origin).stale === true
const valueOf = <T,>(c: Column<T>, row: T): Value => (c.say && isStale(row) ? undefined : c.value?.(row))
const collator = new Intl.Collator('en', { numeric: true })

function arrange<T>(rows: T[], columns: Column<T>[], filter: string, sort: string): T[] {
  const words = filter.toLowerCase().split(/\s+/).filter(Boolean)
  if (words.length > 0) {
    rows = rows.filter((row) => {
      const line = columns.map((c) => said(c, valueOf(c, row))).join(' ').toLowerCase()
      return words.every((word) => line.includes(word))
    })
  }
  const by = columns.find((c) => c.name === sort.replace(/^-/, ''))
  if (!by) return rows
  const sign = sort.startsWith('-') ? -1 : 1
  return rows.toSorted((x, y) => {
    const [a, b] = [valueOf(by, x), valueOf(by, y)]
    if (a === undefined || b === undefined) return Number(a === undefined) - Number(b === undefined)
    return sign * (typeof a === 'number' && typeof b === 'number' ? a - b : collator.compare(String(a), String(b)))
  })
}

const said = <T,>(c: Column<T>, v: Value): string => (v === undefined ? '' : c.say ? c.say(v as number) : String(v))

interface TableProps<T> extends PanelProps {
  rows: T[]
  columns: Column<T>[]
  empty?: string
  /** Rows on one page. */
  size?: number
  /** Keeps the room of a full page: for rows that come and go. */
  steady?: boolean
  /** A picture of the rows, shown above them. */
  children?: ComponentChildren
}

export function Table<T>({ rows, columns, empty = 'None.', size = 12, steady, children, ...panel }: TableProps<T>) {
  const { id, title } = panel
  const [filter, sort] = [useChoice(id + '.filter'), useChoice(id + '.sort')]
  const all = arrange(rows, columns, filter, sort)
  const pages = Math.max(1, Math.ceil(all.length / size))
  const page = Math.min(Math.max(parseInt(useChoice(id + '.page')) || 1, 1), pages)
  const shown = all.slice((page - 1) * size, page * size)
  const width = columns.reduce((n, c) => n + c.width, 0)
  const exported = columns.filter((c) => c.value)
  const save = (): void => saveCSV(id, [exported.map((c) => (c.say && units.has(c.say) ? `${c.name} (${units.get(c.say)})` : c.name)), ...all.map((row) => exported.map((c) => valueOf(c, row)))])
  const tools = (
    <>
      {panel.tools}
      <input type="search" placeholder="Filter" aria-label={`Filter ${title}`} value={filter} spellcheck={false} onInput={(e) => choose({ [id + '.filter']: e.currentTarget.value, [id + '.page']: '' })} />
      <button type="button" class="quiet" onClick={save}>CSV</button>
    </>
  )
  return (
    <Panel {...panel} tools={tools}>
      {children}
      <div class="scroll" tabIndex={0} role="group" aria-label={`Rows of ${title}`} style={{ '--rows': String(steady || pages > 1 ? size : 1) }}>
        <table class="table" style={{ minWidth: `${width}px` }} aria-labelledby={id + '-title'}>
          <thead>
            <tr>{columns.map((c) => <Heading column={c} part={c.width / width} sort={sort} id={id} />)}</tr>
          </thead>
          <tbody>{shown.map((row) => <tr>{columns.map((c, i) => cell(c, row, i === 0))}</tr>)}</tbody>
        </table>
        {all.length === 0 && <p class="no-rows">{rows.length > 0 ? 'Nothing matches the filter.' : empty}</p>}
      </div>
      {(steady || pages > 1) && (
        <div class="pager num">
          <span>{pages > 1 && `${count((page - 1) * size + 1)}–${count((page - 1) * size + shown.length)} of ${count(all.length)}`}</span>
          <button type="button" class="quiet" disabled={page === 1} onClick={() => choose({ [id + '.page']: String(page - 1) })}>Previous</button>
          <button type="button" class="quiet" disabled={page === pages} onClick={() => choose({ [id + '.page']: String(page + 1) })}>Next</button>
        </div>
      )}
    </Panel>
  )
}

/** A click sorts (figures the largest first), a second one turns the order, a third one ends it. */
function Heading<T>({ column: c, part, sort, id }: { column: Column<T>; part: number; sort: string; id: string }) {
  const turns = c.say ? ['-' + c.name, c.name, ''] : [c.name, '-' + c.name, '']
  const order = sort === c.name ? 'ascending' : sort === '-' + c.name ? 'descending' : undefined
  const next = (): void => choose({ [id + '.sort']: turns[(turns.indexOf(sort) + 1) % 3]!, [id + '.page']: '' })
  return (
    <th scope="col" class={c.say && 'right'} aria-sort={order} style={{ width: `${100 * part}%` }}>
      {c.value ? <button type="button" onClick={next}>{c.name}</button> : <span class="unseen">{c.name}</span>}
    </th>
  )
}

function cell<T>(c: Column<T>, row: T, first: boolean) {
  if (!c.value) return <td class="right">{c.show?.(row)}</td>
  const v = valueOf(c, row)
  const content = v === undefined ? '–' : c.show ? c.show(row) : said(c, v)
  if (first) return <th scope="row" class={c.say && 'right'} title={v?.toString()}>{content}</th>
  return <td data-name={c.name} class={(c.say ? 'right num' : '') + (v ? '' : ' nothing')} title={v?.toString()}>{content}</td>
}
