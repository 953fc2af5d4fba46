import { Close, Details } from '../components/choice'
import { ChangeButton, type Change } from '../components/dialog'
import { Waiting } from '../components/panel'
import { Status } from '../components/status'
import { figure, link, share, Table, text, type Column } from '../components/table'
import { Cell, Verdict } from '../components/verdict'
import { api, send } from '../lib/api'
import { live } from '../lib/feed'
import { age, bytes, nanoseconds, perSecond, plural, rate, sum } from '../lib/format'
import { here, useChoice } from '../lib/route'
import { useStore } from '../lib/store'
import type { Job, JobOperation } from '../lib/types'
import { addLimit, Limits } from './job-limits'

const nameOf = (j: Job): string => (j.other ? '(all others)' : j.job)

const name = link<Job>('Job', 200, nameOf, (j) => here({ job: nameOf(j) }))

const flags: Column<Job>[] = [name, text('Flag', 600, (j) => j.flag, (j) => j.flag && <Status look="warn" word={j.flag} />)]

/** The figures of an operation are times or sizes. */
const inUnit = (unit: JobOperation['unit'], of: (o: JobOperation) => number) => (o: JobOperation) =>
  o.unit === unit ? of(o) * (unit === 'usecs' ? 1000 : 1) : undefined

const operations: Column<JobOperation>[] = [
  text('Operation', 150, (o) => o.op),
  figure('Count', (o) => o.samples),
  figure('Mean time', inUnit('usecs', (o) => (o.sum ?? 0) / o.samples), nanoseconds),
  figure('Longest', inUnit('usecs', (o) => o.max ?? 0), nanoseconds),
  figure('Mean size', inUnit('bytes', (o) => (o.sum ?? 0) / o.samples), bytes),
  figure('Bytes', inUnit('bytes', (o) => o.sum ?? 0), bytes),
]

const naming = (now: string): Change => ({
  title: 'How clients name jobs',
  help: 'procname_uid, nodelocal, disable, or an environment variable such as SLURM_JOB_ID.',
  fields: [{ name: 'value', label: 'jobid_var', value: now === 'disable' ? 'procname_uid' : now }],
  plan: (value) => ({
    words: `jobid_var becomes "${value('value')}" on all clients, permanently.`,
    changes: [{ what: 'jobid_var', old: now, new: value('value') }],
    run: async () => void (await send('PUT', api('params'), { path: 'jobid_var', value: value('value'), permanent: true })),
  }),
})

/** Which job makes the load. */
export function JobsPage() {
  const { jobs: view } = useStore(live)
  const chosen = useChoice('job')
  if (!view) return <Waiting />
  const { jobs } = view
  const job = jobs.find((j) => nameOf(j) === chosen)
  const flagged = jobs.filter((j) => j.flag)
  const total = sum(jobs, (j) => j.opsPerSec)
  const columns: Column<Job>[] = [
    name,
    share('Share of requests', (j) => (total ? (j.opsPerSec ?? 0) / total : undefined), 2, 2),
    figure('Requests', (j) => j.opsPerSec, perSecond),
    figure('Reading', (j) => j.readPerSec, rate),
    figure('Writing', (j) => j.writePerSec, rate),
    figure('Waiting', (j) => j.waiting || undefined, (n) => n.toFixed(1)),
    figure('Waited', (j) => j.waitedMs, age),
    figure('Operations', (j) => j.ops),
    figure('Read', (j) => j.readBytes, bytes),
    figure('Written', (j) => j.writeBytes, bytes),
    figure('Idle for', (j) => (j.lastMs ? view.atMs - j.lastMs : undefined), age),
  ]
  return (
    <>
      <Verdict health={view.health} sub={`jobid_var is ${view.jobidVar || 'not known: no client reports'}. Pick a job to see its operations.`}>
        <Cell name="Jobs at work" value={jobs.filter((j) => j.opsPerSec).length} />
        <Cell name="Jobs over a limit" value={jobs.filter((j) => j.waiting).length} />
        <Cell name="Jobs flagged" value={flagged.length} />
        <Cell name="Requests" value={total} say={perSecond} />
        <Cell name="Reading" value={sum(jobs, (j) => j.readPerSec)} say={rate} />
        <Cell name="Writing" value={sum(jobs, (j) => j.writePerSec)} say={rate} />
      </Verdict>
      {flagged.length > 0 && <Table id="flagged" title="Flagged jobs" note="requests or bytes far exceed what they read" json={api('jobs')} size={5} rows={flagged} columns={flags} />}
      <Table id="jobs" title="Jobs" note="the busiest first" json={api('jobs')} size={15} rows={jobs} columns={columns} empty="No job has done anything lately." tools={<ChangeButton change={naming(view.jobidVar)}>Set jobid_var</ChangeButton>} />
      {job && (
        <Details of={chosen}>
          <Table id="job" title={chosen} note={`on ${plural(job.targets, 'target')}`} tools={<>{!job.other && <ChangeButton change={addLimit(job.job)}>Limit this job</ChangeButton>}<Close name="job" /></>} rows={(job.operations ?? []).filter((o) => o.samples > 0)} columns={operations} />
        </Details>
      )}
      <Limits limits={view.limits ?? []} />
    </>
  )
}
