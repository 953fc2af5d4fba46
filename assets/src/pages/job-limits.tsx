import { ChangeButton, preview, type Change } from '../components/dialog'
import { buttons, figure, Table, text, type Column } from '../components/table'
import { perSecond, rate } from '../lib/format'
import type { RateLimit, RateLimitChange } from '../lib/types'

const kinds: Record<string, string> = { jobid: 'Job', uid: 'User', gid: 'Group', nodemap: 'Nodemap' }

/** A new limit, for the job of that name if one is given. */
export const addLimit = (job = ''): Change => ({
  title: 'Add a limit',
  help: 'A limit holds at each target by itself. Give requests, bandwidth or both. A job may have the wildcards * and ?.',
  fields: [
    { name: 'name', label: 'Name of the limit', value: '' },
    { name: 'kind', label: 'Applies to', value: 'jobid', options: kinds },
    { name: 'match', label: 'Job, name or number', value: job.replace(/[*?[\\]/g, '\\$&') },
    { name: 'ops', label: 'Requests a second', value: '', placeholder: 'no limit' },
    { name: 'bandwidth', label: 'Bytes a second, as in 100M', value: '', placeholder: 'no limit' },
  ],
  plan: (value) =>
    preview('POST', 'cluster/limit', { name: value('name'), kind: value('kind'), match: value('match'), ops: value('ops'), bandwidth: value('bandwidth') } satisfies RateLimitChange),
})

const removeLimit = ({ name }: RateLimit): Change => ({ title: `Remove limit ${name}`, plan: () => preview('POST', 'cluster/limit/remove', { name }) })

const columns: Column<RateLimit>[] = [
  text('Limit', 160, (l) => l.name),
  text('Applies to', 240, (l) => `${kinds[l.kind] ?? l.kind} ${l.match}`),
  figure('Requests', (l) => l.ops, perSecond),
  figure('Bandwidth', (l) => l.bandwidth, rate),
  buttons(100, (l) => <ChangeButton change={removeLimit(l)}>Remove</ChangeButton>),
]

export function Limits({ limits }: { limits: RateLimit[] }) {
  return <Table id="limits" title="Limits" note="at each target" rows={limits} columns={columns} empty="Nobody is limited." tools={<ChangeButton change={addLimit()}>Add a limit</ChangeButton>} />
}
