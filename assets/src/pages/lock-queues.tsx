import { useRef } from 'preact/hooks'
import { Close } from '../components/choice'
import { ChangeButton, type Change } from '../components/dialog'
import { buttons, figure, state, Table, text, type Column } from '../components/table'
import { api, send, useAnswer } from '../lib/api'
import { milliseconds, count } from '../lib/format'
import type { Asker, LockResource, LockWait, Party } from '../lib/types'
import { eviction } from './clients'

export const keyOf = (r: LockResource | LockWait): string => `${r.namespace} ${r.resource}`

/** What a resource is about: path, object or FID, the best that is known. */
export const subjectOf = (r: LockResource): string => r.paths?.[0] ?? (r.object ? `object ${r.object}` : (r.fid ?? r.resource))

/** A client's name without its process and address. */
export const mountOf = (client: string): string => client.replace(/ \(pid .*$/, '')

/** A user's name, or else number. */
export const userOf = (a: Asker): string => a.user ?? (a.uid === undefined ? 'unknown' : `uid ${a.uid}`)

/** A mount, after its user and job as far as they are known. */
export function whoOf(client: string, a: Asker): string {
  if (a.uid === undefined && !a.job) return mountOf(client)
  return `${userOf(a)}${a.job ? ` (${a.job})` : ''} on ${mountOf(client)}`
}

type Queued = Party & { waits: boolean }

function extentOf(p: Party): [number, number] {
  const [, start = '0', end = 'EOF'] = /^\[(\d+), (\w+)\)$/.exec(p.extent ?? '') ?? []
  return [Number(start), end === 'EOF' ? Infinity : Number(end)]
}

const recall = (r: LockResource): Change => ({
  title: 'Call locks back',
  plan: () => ({
    words: `All clients are asked to give back their locks on ${subjectOf(r)}. One that does not answer in time is evicted.`,
    run: () => send('POST', api('locks/cancel'), { node: r.node, namespace: r.namespace, resource: r.resource }),
  }),
})

/** The granted and the waiting locks of a resource, each drawn over the bytes that it covers. */
export function Queues({ chosen, now: listed }: { chosen: string; now: LockResource | undefined }) {
  const cut = listed && listed.granted > listed.holders.length
  const whole = useAnswer<LockResource>(cut ? api('locks/resource', { node: listed.node ?? '', namespace: listed.namespace, resource: listed.resource }) : null, 2000)
  const now = listed && { ...listed, ...whole.answer }
  const last = useRef(now)
  const r = (last.current = now ?? last.current)
  const rows: Queued[] = now ? [...now.holders.map((p) => ({ ...p, waits: false })), ...now.waiters.map((p) => ({ ...p, waits: true }))] : []
  // The scale has one step for each boundary, so that a page shows beside a terabyte.
  const bounds = [...new Set([0, Infinity, ...rows.flatMap(extentOf)])].sort((a, b) => a - b)
  const span = (p: Queued) => {
    const [from, to] = extentOf(p).map((at) => bounds.indexOf(at) / (bounds.length - 1))
    return (
      <span class={p.waits ? 'span span-waits' : 'span'} style={{ '--from': `${100 * from!}%`, '--to': `${100 * to!}%` }}>
        {p.extent ?? p.bits}
      </span>
    )
  }
  const columns: Column<Queued>[] = [
    text('User', 100, userOf),
    text('Job', 130, (p) => p.job),
    text('Client', 250, (p) => p.client, (p) => (p.for ? `server, for ${mountOf(p.for)}` : mountOf(p.client))),
    state((p) => (p.waits ? 'waiting' : p.called_back ? 'called back' : 'granted'), (p) => (p.waits ? 'warn' : p.called_back ? 'busy' : 'ok')),
    text('Mode', 70, (p) => p.mode),
    text('Covers', 220, (p) => p.extent ?? p.bits, span),
    figure('For', (p) => p.held_ms, milliseconds),
    figure('Process', (p) => p.pid, String),
    buttons(90, (p) => p.client !== 'server' && <ChangeButton change={eviction(p.client)}>Evict</ChangeButton>),
  ]
  const tools = (
    <>
      {r && r.type !== 'flock' && <ChangeButton change={recall(r)}>Call back</ChangeButton>}
      <Close name="resource" />
    </>
  )
  const note = now ? `${count(now.granted)} granted, ${count(now.waiting)} waiting · ${chosen}` : chosen
  return <Table id="queues" title={r ? subjectOf(r) : 'Queues'} note={note} tools={tools} steady size={8} rows={rows} columns={columns} empty="Nobody contends for it now." />
}
