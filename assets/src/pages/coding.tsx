import { Panel } from '../components/panel'
import { figure, share, Table, text, type Column } from '../components/table'
import { Cell } from '../components/verdict'
import { bytes, count, duration, plural, sum } from '../lib/format'
import type { Coding, Thaw } from '../lib/types'

const columns: Column<Thaw>[] = [
  text('File', 320, (t) => t.file),
  share('Done', (t) => t.bytes_done / Math.max(t.bytes_done + t.bytes_left, 1), Infinity, Infinity),
  figure('Left', (t) => t.bytes_left, bytes),
  figure('Waited', (t) => t.seconds, duration),
]

function backlogNote(c: Coding): string {
  const unfit = sum(c.unfit ?? [], (u) => u.files)
  if (c.paused) return 'paused by an old client'
  if (unfit) return `${count(unfit)} without enough failure domains`
  return c.hurried ? 'coded early: space is short' : 'mirrored until they are cold'
}

/** What erasure coding saves, what it has yet to do, and which writers wait for it. */
export function CodingPanels({ of: c, json }: { of: Coding; json: string }) {
  const thaws = c.thaws ?? []
  return (
    <>
      <Panel id="coding" title="Erasure coding" note={c.default && `${c.default} by default`} json={json}>
        <div class="redundancy">
          <dl class="headline">
            <Cell name="Space saved" value={c.saved_bytes} say={bytes}>compared with mirrors</Cell>
            <Cell name="Coded files" value={c.coded_files}>{c.mismatch_files ? `${plural(c.mismatch_files, 'file')} with parity that does not fit` : undefined}</Cell>
            <Cell name="Files to be coded" value={c.waiting_files}>{backlogNote(c)}</Cell>
            <Cell name="Files being thawed" value={thaws.length}>back to mirrors, for a writer</Cell>
          </dl>
        </div>
      </Panel>
      {thaws.length > 0 && <Table id="thaws" title="Thaws" note="writers wait until these files are mirrored again" json={json} rows={thaws} columns={columns} />}
    </>
  )
}
