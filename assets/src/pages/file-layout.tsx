import { figure, Table, text, type Column } from '../components/table'
import { bytes, plural } from '../lib/format'
import type { Component, Copy, Files, Stripe } from '../lib/types'

const rangeOf = (c: Component): string => `${bytes(c.start)} to ${c.end === undefined ? 'the end' : bytes(c.end)}`

function protectionOf(c: Component): string {
  if (c.codeState === 'coded') return `, coded ${c.code}`
  const copies = c.mirrors ? `, ${plural(c.mirrors, 'copy', 'copies')}` : ''
  return c.code ? `${copies}, ${c.codeState === 'coding' ? 'being' : 'to be'} coded ${c.code}` : copies
}

function patternOf(c: Component): string {
  if (c.onMdt) return 'on the MDT'
  const n = c.stripes.length || c.stripeCount
  return (n > 0 ? plural(n, 'stripe') : n < 0 ? 'all OSTs, stripes' : 'default stripes') + (c.stripeSize ? ` of ${bytes(c.stripeSize)}` : '') + (c.pool ? `, pool ${c.pool}` : '') + protectionOf(c)
}

/** Where a part of a component lies; a component without objects has one place. */
interface Place {
  component: Component
  stripe?: Stripe & Partial<Copy>
  target: string
  parity?: boolean
}

const unplaced = 'no objects yet'

const placesOf = (c: Component): Place[] =>
  c.stripes.length > 0 ? (c.copies ?? c.stripes).map((stripe) => ({ component: c, stripe, target: stripe.target })) : [{ component: c, target: c.onMdt ? 'MDT' : unplaced }]

const parityOf = (c: Component): Place[] => (c.parity ?? []).map((stripe) => ({ component: c, stripe, target: stripe.target, parity: true }))

const columns: Column<Place>[] = [
  text('Component', 200, (p) => p.component.start, (p) => rangeOf(p.component)),
  text('Pattern', 220, (p) => patternOf(p.component)),
  figure('Stripe', (p) => p.stripe?.index),
  text('Target', 160, (p) => p.target),
  text('Object', 160, (p) => p.stripe?.object),
]

const copyColumns: Column<Place>[] = [...columns, figure('Mirror', (p) => p.stripe?.mirror), text('Copy', 90, (p) => (p.stripe?.state === 'sync' ? 'in sync' : p.stripe?.state))]

const codeColumns: Column<Place>[] = [...copyColumns, text('Holds', 80, (p) => p.stripe && (p.parity ? 'parity' : 'data'))]

/** The first chunks of a component, in file order. Chunk n of a file lies in stripe n modulo the count. */
function chunksOf(c: Component): { start: number; places: Place[] }[] {
  const places = placesOf(c)
  if (c.stripes.length === 0) return [{ start: c.start, places }]
  const byStripe = c.stripes.map((): Place[] => [])
  for (const p of places) byStripe[p.stripe!.index]!.push(p)
  const first = Math.floor(c.start / c.stripeSize)
  const length = Math.min(Math.ceil((c.end ?? Infinity) / c.stripeSize) - first, Math.max(12, c.stripes.length))
  return Array.from({ length }, (_, i) => ({ start: Math.max(c.start, (first + i) * c.stripeSize), places: byStripe[(first + i) % c.stripes.length]! }))
}

/** A layout as a picture: the file runs from left to right, and each target has a lane. */
export function Layout({ file }: { file: Files }) {
  const places = file.components.flatMap((c) => [...placesOf(c), ...parityOf(c)])
  const rank = (target: string): number => (target === 'MDT' ? -1 : Number(target === unplaced))
  const lanes = [...new Set(places.filter((p) => p.target).map((p) => p.target))].sort().sort((a, b) => rank(a) - rank(b))
  const folder = file.type === 'folder'
  const size = folder ? 0 : (file.size ?? Infinity)
  return (
    <Table id="layout" title={folder ? 'Layout of new files' : 'Layout'} note={!folder && 'the first chunks of each component; filled ones lie within the file, and P is parity'} json={file} rows={places} columns={file.components.some((c) => c.parity) ? codeColumns : file.components.some((c) => c.copies) ? copyColumns : columns}>
      <div class="picture layout" role="img" aria-label={file.components.map((c) => `${rangeOf(c)}: ${patternOf(c)}`).join('; ')}>
        <div class="lanes">{lanes.map((lane) => <div>{lane}</div>)}</div>
        {file.components.map((c) => (
          <div class="component" style={{ flexGrow: String(Math.min(chunksOf(c).length, 12)) }}>
            <b>{rangeOf(c)}</b>
            <span>{patternOf(c)}</span>
            <div class="chunks" style={{ gridTemplateRows: `repeat(${lanes.length}, 28px)` }}>
              {chunksOf(c).flatMap(({ start, places }, i) => places.map(({ target, stripe }) => (
                <i class={start < size && target !== unplaced && (stripe?.state ?? 'sync') === 'sync' ? 'filled' : undefined} title={`from ${bytes(start)}: ${target}`} style={{ gridArea: `${lanes.indexOf(target) + 1} / ${i + 1}` }} />
              )))}
              {parityOf(c).filter((p) => p.target).map(({ target }) => (
                <i class="parity" title={`parity: ${target}`} style={{ gridArea: `${lanes.indexOf(target) + 1} / ${chunksOf(c).length + 1}` }}>P</i>
              ))}
            </div>
          </div>
        ))}
      </div>
    </Table>
  )
}
