import { edited, preview, type Change, type Field } from '../components/dialog'
import { exactBytes, exactSeconds } from '../lib/format'
import type { Grace, QuotaChange, QuotaID } from '../lib/types'

export const quotaKinds = { usr: 'User', grp: 'Group', prj: 'Project' }

/** The limits of an id, or of one that the reader names. */
export function limitsChange(q?: QuotaID): Change {
  const who: Field[] = q ? [] : [{ name: 'kind', label: 'Kind', value: 'usr', options: quotaKinds }, { name: 'id', label: 'Name, number or "default"', value: '' }]
  const limit = (name: string, label: string, value = ''): Field => ({ name, label, value, placeholder: 'unchanged' })
  const fields = [
    ...who,
    limit('space-soft', 'Space, soft', q && exactBytes(q.space.soft)),
    limit('space-hard', 'Space, hard', q && exactBytes(q.space.hard)),
    limit('inodes-soft', 'Inodes, soft', q && String(q.inodes.soft)),
    limit('inodes-hard', 'Inodes, hard', q && String(q.inodes.hard)),
  ]
  return {
    title: q ? `Limits of ${quotaKinds[q.kind].toLowerCase()} ${q.name ?? q.id}` : 'Set limits',
    help: 'Space takes a unit, as in 500M or 1.5T. 0 means no limit. A limit that you leave alone stays.',
    fields,
    plan(value) {
      const given = edited(fields, value)
      const pair = (of: string) => ({ soft: given(of + '-soft'), hard: given(of + '-hard') })
      const kind = q?.kind ?? (value('kind') as QuotaID['kind'])
      return preview('PUT', 'quota', { kind, id: q?.id ?? value('id'), space: pair('space'), inodes: pair('inodes') } satisfies QuotaChange)
    },
  }
}

export function graceChange(g: Grace): Change {
  const fields = [
    { name: 'space', label: 'Space', value: exactSeconds(g.spaceSec) },
    { name: 'inodes', label: 'Inodes', value: exactSeconds(g.inodesSec) },
  ]
  return {
    title: `${quotaKinds[g.kind]} grace times`,
    help: 'How long a soft limit may be exceeded, as in 12h, 3d or 1w.',
    fields,
    plan: (value) => preview('PUT', 'quota/grace', { kind: g.kind, spaceSec: edited(fields, value)('space'), inodesSec: edited(fields, value)('inodes') }),
  }
}
