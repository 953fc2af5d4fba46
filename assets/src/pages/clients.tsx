import { Close, Details } from '../components/choice'
import { ChangeButton, type Change } from '../components/dialog'
import { Waiting } from '../components/panel'
import { buttons, figure, link, state, Table, text, type Column } from '../components/table'
import { Cell, Verdict } from '../components/verdict'
import { api, send, useAnswer } from '../lib/api'
import { live } from '../lib/feed'
import { bytes, count, moment, nanoseconds, perSecond, rate, sum } from '../lib/format'
import { address, here, useChoice } from '../lib/route'
import { useStore } from '../lib/store'
import type { Client, Clients, Recovery } from '../lib/types'
import { importColumns } from './recovery'

export const eviction = (client: string): Change => ({
  title: 'Evict a client',
  plan: () => ({
    words: `${client} is evicted from all targets. It loses its locks and what it has not written back; its open files answer EIO.`,
    run: () => send('POST', api('clients/evict'), { target: '*', client }),
  }),
})

const name = link<Client>('Client', 250, (c) => `${c.host}:${c.mount}`, (c) => here({ client: c.node ?? '' }))

const work: Column<Client>[] = [
  name,
  state((c) => (c.broken.length > 0 ? 'cut off' : 'connected'), (c) => c.tone),
  figure('Calls', (c) => c.opsPerSec, perSecond),
  figure('Reading', (c) => c.readPerSec, rate),
  figure('Writing', (c) => c.writePerSec, rate),
  figure('RPCs in flight', (c) => c.rpcsInFlight),
  text('Waits most for', 190, (c) => c.busiest && `${c.busiest.op}, ${nanoseconds(c.busiest.meanNs)} each`),
  buttons(90, (c) => <ChangeButton change={eviction(`${c.host}:${c.mount.split(', ')[0]}`)}>Evict</ChangeButton>),
]

const caches: Column<Client>[] = [
  name,
  figure('Imports', (c) => c.imports),
  figure('Locks', (c) => c.locks),
  figure('Inodes', (c) => c.inodes),
  figure('Cached', (c) => c.cacheBytes, bytes),
  figure('Dirty', (c) => c.dirtyBytes, bytes),
  figure('Uncommitted', (c) => c.unstableBytes, bytes),
  text('Version', 130, (c) => c.version),
  text('Mounted', 170, (c) => c.sinceMs && moment(c.sinceMs)),
]

const deferred: Column<Client>[] = [
  name,
  figure('Deferred changes', (c) => c.writeback?.changes),
  figure('Deferred bytes', (c) => c.writeback?.bytes, bytes),
  figure('Inodes held', (c) => c.writeback?.inodes),
  figure('Batches sent', (c) => c.writeback?.batches),
  figure('Recalls', (c) => c.writeback?.recalls),
]

/** Who is busiest, what it waits for, and who is cut off. */
export function ClientsPage() {
  const { clients: view } = useStore(live)
  const chosen = useChoice('client')
  const json = api('clients')
  // The live feed has the busiest only.
  const { answer: all } = useAnswer<Clients>(view?.more ? json : null, 5000)
  if (!view) return <Waiting />
  const { clients, more } = all ?? view
  const current = clients.filter((c) => !c.stale)
  const deferring = clients.filter((c) => c.writeback)
  return (
    <>
      <Verdict health={view.health} sub={more ? `${count(more)} quieter clients are not listed.` : 'Pick a client to see its imports.'}>
        <Cell name="Calls" value={sum(current, (c) => c.opsPerSec)} say={perSecond}>by applications</Cell>
        <Cell name="RPCs in flight" value={sum(current, (c) => c.rpcsInFlight)}>sent, not answered</Cell>
        <Cell name="Dirty" value={sum(current, (c) => c.dirtyBytes)} say={bytes}>not written back yet</Cell>
        <Cell name="Locks held" value={sum(current, (c) => c.locks)}>in use or cached</Cell>
      </Verdict>
      <Table id="clients" title="Activity" note="those in trouble first, then the busiest" json={json} rows={clients} columns={work} />
      {chosen && <Details of={chosen}><Imports node={chosen} /></Details>}
      {deferring.length > 0 && <Table id="writeback" title="Metadata write-back" note="a killed client loses what is deferred: by default only new files that are still open" json={json} rows={deferring} columns={deferred} />}
      <Table id="caches" title="Caches and versions" json={json} rows={clients} columns={caches} />
    </>
  )
}

function Imports({ node }: { node: string }) {
  const json = api('recovery', { node })
  const { answer, problem } = useAnswer<Recovery>(json, 2000)
  const tools = (
    <>
      <a href={address('locks', { node })}>Locks</a>
      <a href={address('hashtables', { node })}>Hash tables</a>
      <a href={address('params', { node })}>Parameters</a>
      <Close name="client" />
    </>
  )
  return <Table id="imports" title="Imports" note={node} json={json} tools={tools} rows={answer?.imports ?? []} columns={importColumns(answer?.atMs ?? 0)} empty={problem ?? 'Reading…'} />
}
