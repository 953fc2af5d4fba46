import { ChangeButton, preview, type Change } from '../components/dialog'
import { buttons, figure, link, Table, text, type Column } from '../components/table'
import { Title } from '../components/verdict'
import { api, useAnswer } from '../lib/api'
import { bytes, moment, plural } from '../lib/format'
import { address } from '../lib/route'
import type { ScheduleChange, SnapshotRow, Snapshots } from '../lib/types'

const classes = { minutely: 'Minutely', hourly: 'Hourly', daily: 'Daily', weekly: 'Weekly', monthly: 'Monthly' }

/** The counts of a schedule such as "hourly:24,daily:7", by class. */
const counts = (schedule: string): Map<string, string> =>
  new Map(schedule === 'off' ? [] : schedule.split(',').map((part) => part.split(':') as [string, string]))

const create: Change = {
  title: 'Make a snapshot',
  help: 'It has all that was closed or synced before, on any client. Making it copies nothing.',
  fields: [{ name: 'name', label: 'Name', value: '', placeholder: 'before-upgrade', wide: true }],
  plan: (value) => preview('POST', 'snapshots/create', { name: value('name') }),
}

const destroy = ({ name }: SnapshotRow): Change => ({ title: `Destroy ${name}`, plan: () => preview('POST', 'snapshots/destroy', { name }) })

const reschedule = (s: Snapshots): Change => ({
  title: 'Schedule snapshots',
  help: 'Say how many of each class are kept. With none, the schedule is off.',
  fields: Object.entries(classes).map(([name, label]) => ({ name, label, value: counts(s.schedule).get(name) ?? '', placeholder: 'none' })),
  plan: (value) => {
    const wanted = Object.keys(classes).filter((name) => !/^0*$/.test(value(name)))
    const schedule = wanted.map((name) => `${name}:${value(name)}`).join(',') || 'off'
    return preview('PUT', 'snapshots/schedule', { schedule } satisfies ScheduleChange)
  },
})

const columns: Column<SnapshotRow>[] = [
  link('Name', 260, (s) => s.name, (s) => address('files', { path: `/.snapshots/${encodeURIComponent(s.name)}` })),
  text('Made', 165, (s) => s.madeMs, (s) => moment(s.madeMs)),
  text('Class', 90, (s) => s.class),
  figure('Space', (s) => s.bytes, bytes),
  text('Absent OSTs', 200, (s) => s.absentOsts?.join(', ')),
  buttons(100, (s) => <ChangeButton change={destroy(s)}>Destroy</ChangeButton>),
]

function summary(s: Snapshots): [title: string, sub: string] {
  const n = s.snapshots.length
  const kept = [...counts(s.schedule)].map(([name, count]) => `${count} ${name}`).join(', ')
  const notes = [
    kept ? `The schedule keeps ${kept}.` : 'There is no schedule.',
    s.making && `${s.making} is being made.`,
    s.freeingBytes > 0 && `${bytes(s.freeingBytes)} are being freed.`,
  ]
  const title = n > 0 ? `${plural(n, 'snapshot holds', 'snapshots hold')} ${bytes(s.bytes)}.` : 'There are no snapshots.'
  return [title, notes.filter(Boolean).join(' ')]
}

/** The snapshots of the file system, and their schedule. */
export function SnapshotsPage() {
  const { answer: s, problem } = useAnswer<Snapshots>(api('snapshots'), 5000)
  const [title, sub] = s ? summary(s) : ['Snapshots', '']
  return (
    <>
      <Title sub={sub}>{title}</Title>
      <div class="controls">
        <ChangeButton change={create}>Make a snapshot</ChangeButton>
        {s && <ChangeButton change={reschedule(s)}>Schedule</ChangeButton>}
      </div>
      <Table
        id="snapshots"
        title="Snapshots"
        note="an admin can pick one to browse it; Space is what no newer one has"
        json={s ?? {}}
        size={20}
        rows={s?.snapshots.toReversed() ?? []}
        columns={columns}
        empty={problem ?? (s ? 'None. Users find snapshots in .snapshots of every directory.' : 'Reading…')}
      />
    </>
  )
}
