import { edited, preview, type Change, type Field } from '../components/dialog'
import { exactSeconds } from '../lib/format'
import type { Backups, JoinedNode, Site, SiteTarget } from '../lib/types'

export const order = (title: string, path: string, body: object, method = 'POST'): Change => ({ title, plan: () => preview(method, 'cluster/' + path, body) })

/** A change whose fields are the keys of its request. */
export const form = (title: string, help: string, path: string, fields: Field[], fixed = {}): Change => ({
  title,
  help,
  fields,
  plan: (value) => preview('POST', 'cluster/' + path, { ...fixed, ...Object.fromEntries(fields.map((f) => [f.name, f.secret ? value(f.name) : value(f.name).trim()])) }),
})

/** A change that sends only the fields that were edited. */
export const settings = (title: string, help: string, fields: Field[], path = 'cluster/settings'): Change => ({
  title,
  help,
  fields,
  plan: (value) => preview('PUT', path, Object.fromEntries(fields.map((f) => [f.name, edited(fields, value)(f.name)]))),
})

export const named: Field = { name: 'name', label: 'Name', value: '' }

export const choices = (values: string[]): Record<string, string> => Object.fromEntries(values.map((v) => [v, v]))
const targets = (site: Site, kind?: string): string[] => site.processes.flatMap((p) => p.targets.filter((t) => !kind || t.kind === kind).map((t) => t.name)).sort()

type OSTAction = SiteTarget['actions'][number]

export const ostWords: Record<OSTAction, string> = { drain: 'Drain', stop: 'Stop draining', undrain: 'Reopen', deactivate: 'Deactivate', activate: 'Activate', remove: 'Remove' }
export const ostOrder = (target: string, action: OSTAction): Change => order(`${ostWords[action]} ${target}`, 'ost', { target, action })
export const revoke = (n: JoinedNode): Change => order(`Revoke ${n.name}`, 'revoke', { id: n.id })
export const rebalance = (action: 'start' | 'stop'): Change => order('Rebalance', 'rebalance', { action })

export const backup = (b: Backups = {}): Change =>
  form('Make a backup', 'The MDS writes a new file there. Choose another disk than that of the MDT.', 'backup', [
    { name: 'dir', label: 'Directory on the host of the MDS', value: b.dir ?? b.file?.replace(/\/[^/]*$/, '') ?? '/var/backups/strake', wide: true },
  ])

export const scrub = (site: Site): Change =>
  form('Scrub', 'A scrub that was stopped goes on where it was.', 'scrub', [
    { name: 'action', label: 'Action', value: 'start', options: choices(['start', 'stop']) },
    { name: 'target', label: 'Target', value: '*', options: { '*': 'all', ...choices(targets(site)) } },
  ])

export const copies = (site: Site): Change =>
  settings('Default copies', 'Each copy goes to another failure domain, which is a host unless you have said otherwise.', [
    { name: 'copies', label: 'Copies of a new file', value: String(site.settings.copies), options: choices(['1', '2', '3']) },
  ])

export const coding = (site: Site): Change =>
  settings('Erasure code', 'New files are written as mirrors, and coded when they are cold. K+M survives M failures, and needs K+M failure domains.', [
    { name: 'defaultEc', label: 'K+M, such as 4+2, or none', value: site.defaultEc ?? 'none', wide: true },
    { name: 'ecDelaySec', label: 'After a file has had no writer for', value: exactSeconds(site.settings.ecDelaySec ?? 0), wide: true },
  ])

export const rebuild = ({ settings: s }: Site): Change =>
  settings('Rebuild', 'To rebuild the copies of a dead OST at once, drain it. A rate of 0 has no fixed bound.', [
    { name: 'rebuildDelaySec', label: 'After an OST is down for', value: exactSeconds(s.rebuildDelaySec ?? 0), wide: true },
    { name: 'rebuildRateMiB', label: 'Rate in MiB/s', value: String(s.rebuildRateMiB) },
    { name: 'rebuildThreads', label: 'Threads', value: String(s.rebuildThreads) },
  ])

export const pool = (site: Site, name?: string): Change => ({
  title: name ? `Pool ${name}` : 'New pool',
  help: 'lfs setstripe --pool sends the new files of a directory to the OSTs of a pool.',
  fields: [
    ...(name ? [] : [{ name: 'name', label: 'Name', value: '' }]),
    { name: 'osts', label: 'OSTs', value: name ? site.pools[name]!.join(',') : '', options: choices(targets(site, 'OST')), many: true },
  ],
  plan: (value) => preview('PUT', 'cluster/pool', { name: name ?? value('name').trim(), osts: value('osts').split(',').filter(Boolean) }),
})

export const destroyPool = (name: string): Change => order(`Destroy pool ${name}`, 'pool', { name, destroy: true }, 'PUT')

export const newNodemap = form('New nodemap', 'A nodemap says what a group of clients may do, and as whom.', 'nodemap', [{ name: 'name', label: 'Name', value: '' }], { verb: 'add' })
export const switchNodemaps = (on: boolean): Change => order(`Turn nodemaps ${on ? 'on' : 'off'}`, 'nodemap', { verb: 'activate', value: on ? '1' : '0' })

/** The changes of one nodemap, by the word on their button. */
export function nodemapChanges(name: string, properties: Record<string, string>): Record<string, Change> {
  const verb = (of: string): Field => ({ name: 'verb', label: 'Action', value: 'add_' + of, options: { ['add_' + of]: 'add', ['del_' + of]: 'remove' } })
  const set = form(`Nodemap ${name}`, 'Switches take 0 or 1, squash ids a number, and fileset a directory.', 'nodemap', [
    { name: 'property', label: 'Property', value: 'readonly_mount', options: choices(Object.keys(properties).filter((p) => p !== 'ranges' && p !== 'idmap')) },
    { name: 'value', label: 'Value', value: '' },
  ], { verb: 'modify', name })
  if (name === 'default') return { Set: set }
  return {
    Set: set,
    Clients: form(`Clients of ${name}`, "A node's name, a pattern such as lab*, or role:client.", 'nodemap', [verb('range'), { name: 'range', label: 'Range', value: '' }], { name }),
    Ids: form(`Ids of ${name}`, 'Write CLIENT:FS, as in 500:11000 or 1000-1999:51000.', 'nodemap', [
      verb('idmap'),
      { name: 'idtype', label: 'Kind', value: 'uid', options: choices(['uid', 'gid', 'projid']) },
      { name: 'idmap', label: 'Idmap', value: '', wide: true },
    ], { name }),
    Delete: order(`Delete nodemap ${name}`, 'nodemap', { verb: 'del', name }),
  }
}
