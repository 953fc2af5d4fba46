import { useEffect, useState } from 'preact/hooks'
import { Store, useStore } from './store'
import type { Problem, Session } from './types'

export const session = new Store<Session | null>(null)
/** While true, the figures on the page stand still. */
export const paused = new Store(false)
/** Counts the changes made on this page: what is shown is read again after each. */
export const changes = new Store(0)

export function api(path: string, values: Record<string, string> = {}): string {
  const query = new URLSearchParams(Object.entries(values).filter(([, v]) => v !== '')).toString()
  return `/api/v1/${path}${query && '?' + query}`
}

/** The login alone tells it. It is kept where other ports of this host, which get the cookie, cannot read it. */
function csrf(): string {
  const told = session.value?.csrf
  try {
    if (told && told !== kept) localStorage.setItem('csrf', (kept = told))
    return localStorage.getItem('csrf') ?? kept
  } catch {
    return kept
  }
}
let kept = ''
session.subscribe(csrf)

/** Sends a request. A refusal is thrown as an Error in the server's words. */
export async function send<T>(method: string, url: string, body?: unknown, signal?: AbortSignal): Promise<T> {
  const headers = { 'Content-Type': 'application/json', 'X-Strake-CSRF': csrf() }
  const answer = await fetch(url, { method, headers, body: body === undefined ? null : JSON.stringify(body), signal: signal ?? null }).catch(() => {
    throw new Error('The server does not answer.')
  })
  if (answer.ok) return (answer.status === 204 ? undefined : await answer.json()) as T
  if (answer.status === 401 && session.value?.loggedIn) session.set({ ...session.value, loggedIn: false })
  const problem = (await answer.json().catch(() => ({ detail: `Status ${answer.status}.` }))) as Problem
  throw new Error([problem.detail, problem.remedy].filter(Boolean).join(' '))
}

/** A server that does not answer is reported by the live feed, which asks again. */
export const readSession = (): Promise<void> => send<Session>('GET', api('session')).then((s) => session.set(s), () => {})

export const isViewer = (s: Session | null): boolean => s?.loggedIn === true && s.role === 'viewer'

export const mayRead = (s: Session | null): boolean => !s?.loginToRead || s.loggedIn

/** Reads an address, and again every everyMs if that is given. With null nothing is read. */
export function useAnswer<T>(url: string | null, everyMs = 0): { answer?: T; problem?: string } {
  const [last, setLast] = useState<{ url: string; answer?: T; problem?: string }>({ url: '' })
  const changed = useStore(changes)
  useEffect(() => {
    if (url === null) return
    const abort = new AbortController()
    let timer = 0
    const read = async (wanted: boolean): Promise<void> => {
      const got = wanted && (await send<T>('GET', url, undefined, abort.signal).then((answer) => ({ answer }), (e: Error) => ({ problem: e.message })))
      if (abort.signal.aborted) return
      if (got) setLast({ url, ...got })
      if (everyMs) timer = window.setTimeout(() => void read(!paused.value && !document.hidden), everyMs)
    }
    void read(true)
    return () => {
      abort.abort()
      clearTimeout(timer)
    }
  }, [url, everyMs, changed])
  return last.url === url ? last : {}
}
