import { Switch } from '../components/choice'
import { ChangeButton, preview, type Change } from '../components/dialog'
import { buttons, figure, Table, text, type Column } from '../components/table'
import { Title } from '../components/verdict'
import { api, changes, useAnswer } from '../lib/api'
import { bytes, duration, exactSeconds, moment, plural } from '../lib/format'
import { choose, here, useChoice } from '../lib/route'
import type { Trash, TrashEntry } from '../lib/types'
import { settings } from './cluster-changes'

const restore = (e: TrashEntry): Change => ({
  title: `Restore ${e.path}`,
  fields: [{ name: 'to', label: "Another path, from the file system's root", value: '', placeholder: 'where it was', wide: true }],
  plan: (value) => preview('POST', 'trash/restore', { id: e.id, to: value('to') }),
})

const purge = (e: TrashEntry): Change => ({ title: `Purge ${e.path}`, plan: () => preview('POST', 'trash/empty', { id: e.id }) })
const empty: Change = { title: 'Empty the trash', plan: () => preview('POST', 'trash/empty', { all: true }) }

const configure = (t: Trash): Change =>
  settings('Trash', 'With a time of 0, entries stay until their room is needed.', [
    { name: 'enabled', label: 'Removed files', value: t.enabled ? '1' : '0', options: { 0: 'are destroyed', 1: 'go to the trash' } },
    { name: 'maxAgeSec', label: 'Kept for', value: exactSeconds(t.maxAgeSec) },
  ], 'trash/settings')

const columns: Column<TrashEntry>[] = [
  text('Path', 330, (e) => e.path),
  text('Kind', 90, (e) => e.kind),
  text('Owner', 130, (e) => e.owner),
  text('Removed', 165, (e) => moment(e.removedMs)),
  figure('Size', (e) => (e.kind === 'directory' ? undefined : e.size), bytes),
  buttons(165, (e) => <span class="actions"><ChangeButton change={restore(e)}>Restore</ChangeButton><ChangeButton change={purge(e)}>Purge</ChangeButton></span>),
]

function summary(t: Trash): [title: string, sub: string] {
  const holds = t.count > 0 ? `holds ${plural(t.count, 'entry', 'entries')}, ${bytes(t.bytes)}` : 'is empty'
  if (!t.enabled) return [t.count > 0 ? `The trash is off, and still ${holds}.` : 'The trash is off.', 'Removed files are destroyed at once.']
  return [`The trash ${holds}.`, `Purged ${t.maxAgeSec ? `after ${duration(t.maxAgeSec)}, or ` : ''}when the room is needed.`]
}

/** What was removed, and the way back. */
export function TrashPage() {
  const [path, contents, after] = [useChoice('path'), useChoice('contents'), useChoice('after')]
  // A list may have to read the whole trash, so it is not followed closely.
  const { answer: t, problem } = useAnswer<Trash>(api('trash', { path, contents, after }), 10_000)
  const [title, sub] = t ? summary(t) : ['Trash', '']
  const search = (e: Event): void => {
    e.preventDefault()
    choose({ path: String(new FormData(e.target as HTMLFormElement).get('path')), after: '', 'trash.page': '' })
    changes.set(changes.value + 1)
  }
  const tools = (
    <>
      {after && <a href={here({ after: '', 'trash.page': '' })}>Newest</a>}
      {t?.next && <a href={here({ after: t.next, 'trash.page': '' })}>Older</a>}
      <Switch name="contents" label="Which" options={[['trees', 'Whole trees'], ['1', 'Every entry']]} />
    </>
  )
  return (
    <>
      <Title sub={sub}>{title}</Title>
      <form class="controls" onSubmit={search}>
        <input key={path} name="path" aria-label="Below" defaultValue={path} placeholder="Only below a path, such as /home/alice" spellcheck={false} />
        <button type="submit">List</button>
        {t && <ChangeButton change={configure(t)}>Settings</ChangeButton>}
        {t && t.count > 0 && <ChangeButton change={empty}>Empty the trash</ChangeButton>}
      </form>
      <Table id="trash" title="Removed" note="newest first" json={t ?? {}} tools={tools} size={20} rows={t?.entries ?? []} columns={columns} empty={problem ?? (!t ? 'Reading…' : t.next ? 'Nothing among these; see the older ones.' : 'Nothing here.')} />
    </>
  )
}
