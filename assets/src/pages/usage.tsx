import { Waiting } from '../components/panel'
import { figure, link, share, Table, type Column } from '../components/table'
import { api, useAnswer } from '../lib/api'
import { bytes, count, plural } from '../lib/format'
import { address } from '../lib/route'
import type { Usage, UsageRow } from '../lib/types'

const columns = ({ total, path }: Usage): Column<UsageRow>[] => [
  link('Directory', 220, (d) => d.name, (d) => address('files', d.path === path ? { path } : { path: d.path, show: 'usage' })),
  figure('Space', (d) => d.spaceBytes, bytes),
  share('Of the space', (d) => d.spaceBytes / Math.max(total.spaceBytes, 1), Infinity, Infinity),
  figure('Size', (d) => d.sizeBytes, bytes),
  figure('Inodes', (d) => d.inodes),
]

/** What fills a directory, by subdirectory. The MDS adds it up while this asks. */
export function UsageTable({ path }: { path: string }) {
  const { answer: usage, problem } = useAnswer<Usage>(api('usage', { path }), 1000)
  if (!usage) return <Waiting problem={problem} />
  const rows = [...usage.directories.map((d) => ({ ...d, name: d.name + '/' })), { name: 'files in this directory', path: usage.path, ...usage.own }]
  const note = [
    `${usage.done ? '' : 'still counting: '}${bytes(usage.total.spaceBytes)} in ${plural(usage.total.inodes, 'inode')}, without further copies`,
    usage.more && `${count(usage.more)} smaller directories are not listed`,
    usage.problem && `incomplete: ${usage.problem}`,
  ].filter(Boolean).join(' · ')
  const largestFirst = rows.filter((d) => d.inodes > 0).toSorted((a, b) => b.spaceBytes - a.spaceBytes)
  const tools = <a href={address('files', { path })}>Entries</a>
  return <Table id="fills" title="What fills it" note={note} json={usage} tools={tools} size={15} rows={largestFirst} columns={columns(usage)} empty="The directory is empty." />
}
