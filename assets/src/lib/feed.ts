// The live feed: one EventSource, connected again with a growing pause when it breaks.

import { api, mayRead, paused, readSession, session } from './api'
import { Store } from './store'
import type { Past, Tick } from './types'

/** What a page hears of beside what all pages do. */
export type Topic = '' | 'health' | 'locks' | 'hashtables' | 'recovery' | 'targets' | 'clients' | 'jobs'

export type Link =
  | { state: 'connecting' }
  | { state: 'live' }
  /** No message for a while, or the connection broke. */
  | { state: 'lost'; sinceMs: number; retryAtMs: number }

/** The last tick, and the points before it. */
export interface Live extends Partial<Tick> {
  link: Link
  past?: Past | undefined
}

const keepPoints = 600
const silenceMs = 8000
const pauseMs = [1000, 2000, 4000, 8000]

export const live = new Store<Live>({ link: { state: 'connecting' } })

let source: EventSource | null = null
let past: Past | undefined
let heardMs = 0
let failures = 0
let retry = 0
let topic: Topic = ''

/** The name for people of a process. A client has no other than its own. */
export const nameOf = (node: string | undefined): string | undefined => live.value.overview?.nodes.find((n) => n.node === node)?.name ?? node

function onTick(e: MessageEvent<string>): void {
  const tick = JSON.parse(e.data) as Tick
  const { point } = tick
  if (point && past) {
    past = { ...past, t: [...past.t, point.t].slice(-keepPoints), v: past.v.map((column, i) => [...column, point.v[i] ?? null].slice(-keepPoints)) }
  }
  failures = 0
  heardMs = Date.now()
  if (!paused.value || live.value.link.state !== 'live') live.set({ ...tick, past, link: { state: 'live' } })
}

function close(): void {
  clearTimeout(retry)
  source?.close()
  source = null
}

function lose(): void {
  close()
  const pause = pauseMs[Math.min(failures++, pauseMs.length - 1)]!
  const { link } = live.value
  live.set({ ...live.value, link: { state: 'lost', sinceMs: link.state === 'lost' ? link.sinceMs : heardMs, retryAtMs: Date.now() + pause } })
  // A server that was started again has forgotten who was logged in.
  retry = window.setTimeout(() => void readSession().then(connect), pause)
}

/** A hidden tab does not listen: it would cost the servers time, and hold one of the six connections that a browser allows. */
export function connect(): void {
  close()
  if (document.hidden || !mayRead(session.value)) return
  heardMs = Date.now()
  source = new EventSource(api('events', { about: topic }))
  source.addEventListener('past', (e) => (past = JSON.parse(e.data) as Past))
  source.addEventListener('tick', onTick)
  source.onerror = lose
}

/** Says what the page that is shown wants to hear of. */
export function listen(to: Topic): void {
  topic = to
  paused.set(false)
  connect()
}

/** A connection that is open but silent (a suspended machine, a stopped server) is lost. */
export function watch(): void {
  document.addEventListener('visibilitychange', connect)
  setInterval(() => source && Date.now() - heardMs > silenceMs && lose(), 1000)
}
