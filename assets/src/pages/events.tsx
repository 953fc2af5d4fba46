import { Status } from '../components/status'
import { Table, text, type Column } from '../components/table'
import { Title } from '../components/verdict'
import { api, useAnswer } from '../lib/api'
import { nameOf } from '../lib/feed'
import { age, moment } from '../lib/format'
import { choose, here, useChoice } from '../lib/route'
import type { Events, FsEvent } from '../lib/types'

export const eventColumns: Column<FsEvent>[] = [
  text('Time', 165, (e) => moment(e.atMs)),
  text('Kind', 110, (e) => e.kind, (e) => <Status look={e.tone} word={e.kind} />),
  text('What happened', 375, (e) => `${e.subject} ${e.title}`),
  text('Cause', 200, (e) => e.cause),
  text('By', 190, (e) => e.by),
]

const kinds = { '': 'All kinds', eviction: 'Evictions', recovery: 'Recoveries', target: 'Targets', node: 'Nodes', import: 'Connections', change: 'Changes', limit: 'Limits', damage: 'Damage' }

/** What happened, why, and who changed what. */
export function EventsPage() {
  const [kind, before] = [useChoice('kind'), useChoice('before')]
  const json = api('events', { kind, before })
  const { answer, problem } = useAnswer<Events>(json, 2000)
  const trouble = answer?.events.find((e) => e.tone !== 'ok')
  const tools = (
    <>
      {before && <a href={here({ before: '', 'events.page': '' })}>Newest</a>}
      {answer?.next && <a href={here({ before: String(answer.next), 'events.page': '' })}>Older</a>}
      <select aria-label="Kind" value={kind} onChange={(e) => choose({ kind: e.currentTarget.value, before: '' })}>
        {Object.entries(kinds).map(([value, word]) => <option value={value}>{word}</option>)}
      </select>
    </>
  )
  return (
    <>
      <Title sub={trouble ? `${trouble.subject} ${trouble.title}.` : 'Evictions, recoveries, nodes that come and go, and every change by a command or on these pages.'}>
        {!answer ? 'Events' : trouble ? `The last trouble listed was ${age(answer.atMs - trouble.atMs)} ago.` : 'No trouble among these events.'}
      </Title>
      <Table id="events" title="Events" note="newest first" json={json} tools={tools} size={25} rows={answer?.events ?? []} columns={[...eventColumns, text<FsEvent>('Noted by', 170, (e) => nameOf(e.node))]} empty={problem ?? (answer ? 'Nothing has happened yet.' : 'Reading…')} />
    </>
  )
}
