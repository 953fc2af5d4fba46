import { Chains } from '../components/chains'
import { Details, NodeChoice, Switch } from '../components/choice'
import { Waiting } from '../components/panel'
import { Plots, type Row } from '../components/plots'
import { figure, link, Table, text, type Column } from '../components/table'
import { Cell, Verdict } from '../components/verdict'
import { api, useAnswer } from '../lib/api'
import { live, nameOf } from '../lib/feed'
import { age, bytes, count, hitShare, percent, plural, sum } from '../lib/format'
import { here, useChoice } from '../lib/route'
import { useStore } from '../lib/store'
import type { HashTable, HashTables } from '../lib/types'
import { troubleFirst } from './targets'

const keyOf = (t: HashTable): string => `${t.node ?? ''} ${t.table}`
const load = (v: number): string => v.toFixed(2)

const who: Column<HashTable>[] = [
  link('Table', 290, (t) => t.table, (t) => here({ table: keyOf(t) })),
  text('Node', 170, (t) => (t.stale ? `stale, ${age(t.ageMs ?? 0)}: ${nameOf(t.node)}` : nameOf(t.node))),
]

const views: Record<string, Column<HashTable>[]> = {
  use: [
    figure('Memory', (t) => t.bytes, bytes),
    figure('Entries', (t) => t.count),
    figure('Buckets', (t) => t.cur),
    figure('Per bucket', (t) => t.theta, load),
    figure('Longest chain', (t) => t.maxdep),
    figure('Hits', (t) => t.cache_hit),
    figure('Misses', (t) => t.cache_miss),
    figure('Evictions', (t) => t.lru_purged),
    figure('Resizes', (t) => t.rehash),
  ],
  limits: [figure('Memory limit', (t) => t.limit_bytes, bytes), figure('Entry limit', (t) => t.limit_entries), text('Rule', 500, (t) => t.rule)],
  chains: ['0', '1', '2-3', '4-7', '8-15', '16-31', '32-63', '64+'].map((length, i) => figure(length, (t) => t.distribution?.[i])),
}

const past: Row[] = [
  { title: 'Memory', lines: { tableBytes: 'taken' }, say: bytes },
  { title: 'Entries', lines: { tableEntries: 'held' }, say: count },
  { title: 'Resizes', lines: { tableResizes: 'since the start' }, say: count },
]

/** What every hash table costs, how well it spreads, and what bounds it. */
export function HashTablesPage() {
  const { hashtables: all } = useStore(live)
  const [node, chosen, shown] = [useChoice('node'), useChoice('table'), useChoice('columns')]
  const json = api('hashtables', { node })
  const { answer, problem } = useAnswer<HashTables>(node ? json : null, 2000)
  if (!all) return <Waiting />
  const view = answer ?? all
  const tables = node ? (answer?.tables.map((t) => ({ ...t, node })) ?? []) : all.tables
  const current = tables.filter((t) => !t.stale)
  const unused = current.filter((t) => t.count === 0)
  const [deepest] = current.toSorted((a, b) => (b.maxdep ?? 0) - (a.maxdep ?? 0))
  const drawn = [...new Set([...current.filter((t) => keyOf(t) === chosen), ...troubleFirst(current.filter((t) => t.distribution))])].slice(0, 3)
  const cards = <div class="cards">{drawn.map((t) => <Card table={t} chosen={keyOf(t) === chosen} />)}</div>
  const tools = (
    <>
      <NodeChoice none="All nodes" />
      <Switch name="columns" label="Columns" options={[['use', 'Use'], ['limits', 'Limits'], ['chains', 'Chain lengths']]} />
    </>
  )
  return (
    <>
      <Verdict health={view.health} sub={view.more ? `${count(view.more)} smaller tables are left out here; choose a node to see all of its own.` : 'Pick a table to have it drawn. Large tables are counted less often, unless their node is chosen.'}>
        <Cell name="Memory" value={view.bytes ?? sum(current, (t) => t.bytes)} say={bytes}>{`for ${plural(view.entries ?? sum(current, (t) => t.count) ?? 0, 'entry', 'entries')}`}</Cell>
        <Cell name="Held by empty tables" value={sum(unused, (t) => t.bytes) ?? 0} say={bytes}>{`in ${plural(unused.length, 'empty table')}${view.more ? ' of those listed' : ''}`}</Cell>
        <Cell name="Longest chain" value={deepest?.maxdep}>{deepest && deepest.table}</Cell>
        <Cell name="Hits" value={hitShare(sum(current, (t) => t.cache_hit), sum(current, (t) => t.cache_miss))} say={percent}>{view.more ? 'of the searches in the listed tables' : 'of all searches'}</Cell>
      </Verdict>
      <p class="legend">Bars count buckets by the length of their chain. The marks show what an even hash gives at this load.</p>
      {chosen ? <Details of={chosen}>{cards}</Details> : cards}
      <Table id="tables" title="Tables" note="the largest first" json={json} tools={tools} rows={tables} columns={[...who, ...(Object.hasOwn(views, shown) ? views[shown]! : views.use!)]} empty={problem ?? 'None.'} />
      <Plots id="past" title="All tables of all nodes over time" of="cluster" rows={past} />
    </>
  )
}

function Card({ table: t, chosen }: { table: HashTable; chosen: boolean }) {
  const fact = (name: string, v: number | undefined, say = count) => (
    <div>
      <dt>{name}</dt>
      <dd class="num">{v === undefined ? '–' : say(v)}</dd>
    </div>
  )
  const limit = t.limit_bytes ? bytes(t.limit_bytes) : t.limit_entries ? plural(t.limit_entries, 'entry', 'entries') : ''
  const rule = [limit && `At most ${limit}`, t.rule].filter(Boolean).join(': ') || t.help
  return (
    <section class={`card tone-${t.tone}`} aria-label={t.table} aria-current={chosen}>
      <h2 class="card-title" title={t.help}>{t.table}</h2>
      <p class="card-sub">{nameOf(t.node) ?? t.name}</p>
      {t.distribution && t.chains ? <Chains table={t} counts={t.distribution} classes={t.chains} /> : <p class="chains empty">This table has no chains to count.</p>}
      <dl class="card-facts">
        {fact('Memory', t.bytes, bytes)}
        {fact('Entries', t.count)}
        {fact('Buckets', t.cur)}
        {fact('Per bucket', t.theta, load)}
      </dl>
      <p class="card-limit" title={rule}>{rule}</p>
    </section>
  )
}
