// Logging in, and the way of every change: log in, fill in, confirm.

import type { ComponentChildren } from 'preact'
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import { api, changes, isViewer, readSession, send, session } from '../lib/api'
import { live } from '../lib/feed'
import { Store, useStore } from '../lib/store'
import type { Preview, Session } from '../lib/types'

export interface Field {
  name: string
  label: string
  value: string
  /** Makes it a choice: words by value. */
  options?: Record<string, string>
  /** Any number of the options can be chosen. The value has commas between them. */
  many?: boolean
  placeholder?: string
  /** What is typed is not shown, and is sent with its spaces. */
  secret?: boolean
  wide?: boolean
}

/** What will happen, in words, and how it is done. What run returns is shown afterwards. */
export interface Plan {
  words: string
  changes?: Preview['changes']
  command?: string
  run: () => Promise<ComponentChildren | void>
}

/** Has the server say what a request would change. The plan's run sends the same request in earnest. */
export async function preview(method: string, path: string, body: unknown, show = (done?: Preview): ComponentChildren => done?.result): Promise<Plan> {
  const seen = await send<Preview>(method, api(path, { preview: '1' }), body)
  return { ...seen, words: seen.note ?? '', run: async () => show(await send<Preview | undefined>(method, api(path), body)) }
}

/** Like value, but empty for a field that was left as it was, so that the server keeps what it has. */
export const edited = (fields: Field[], value: (name: string) => string) => (name: string): string =>
  value(name) === fields.find((f) => f.name === name)?.value ? '' : value(name)

export interface Change {
  title: string
  help?: string | undefined
  fields?: Field[]
  /** Throws an Error for values that make no sense. */
  plan: (value: (name: string) => string) => Plan | Promise<Plan>
}

const open = new Store<Change | 'login' | null>(null)
const close = (): void => open.set(null)

export function ChangeButton({ change, children }: { change: Change; children: string }) {
  if (isViewer(useStore(session))) return null
  return <button type="button" title={change.title} onClick={() => open.set(change)}>{children}</button>
}

export function SessionButton() {
  const who = useStore(session)
  const loggedIn = who?.loggedIn
  const logOut = (): Promise<void> => send<Session>('DELETE', api('session')).then((s) => session.set(s), readSession)
  return <button type="button" class="session" title={loggedIn ? `${who.user}, ${who.role}` : undefined} onClick={loggedIn ? logOut : () => open.set('login')}>{loggedIn ? 'Log out' : 'Log in'}</button>
}

/** On any dashboard but that of the MDS, says what a login is good for. */
function Reach() {
  const mds = useStore(live).overview?.nodes.find((n) => n.roles.includes('mgs'))?.host
  if (!useStore(session)?.ownNodeOnly) return null
  return (
    <p class="reach" role="note">
      This dashboard shows all nodes but can change only its own. For the cluster, quota, files, the trash, snapshots, evictions, permanent settings and anything on another node, open the dashboard of the MDS{mds && ` on ${mds}`}.
    </p>
  )
}

export function Dialog() {
  const what = useStore(open)
  const loggedIn = useStore(session)?.loggedIn
  const box = useRef<HTMLDialogElement>(null)
  useLayoutEffect(() => (what ? box.current!.showModal() : box.current!.close()), [what])
  return (
    <dialog ref={box} onClose={(e) => e.currentTarget.open || close()} aria-label={what === 'login' ? 'Log in' : what?.title}>
      {what && (what === 'login' || !loggedIn ? <Login cancel={close} /> : <Steps change={what} />)}
    </dialog>
  )
}

interface FormProps {
  title: string
  action: string
  submit: (value: (name: string) => string) => unknown
  cancel?: (() => void) | undefined
  children: ComponentChildren
}

function Form({ title, action, submit, cancel, children }: FormProps) {
  const [problem, setProblem] = useState('')
  const [busy, setBusy] = useState(false)
  const form = useRef<HTMLFormElement>(null)
  // A confirmation has no field, so Cancel gets the focus: a second Enter confirms nothing by accident.
  useLayoutEffect(() => form.current!.closest('dialog')?.querySelector<HTMLElement>('input, select, button')?.focus(), [])
  const onSubmit = async (e: Event): Promise<void> => {
    e.preventDefault()
    const data = new FormData(form.current!)
    setBusy(true)
    try {
      await submit((name) => data.getAll(name).join(','))
    } catch (error) {
      setProblem((error as Error).message)
    }
    setBusy(false)
  }
  return (
    <form class="form" ref={form} onSubmit={onSubmit}>
      <h2>{title}</h2>
      <Reach />
      {children}
      {problem && <p class="problem" role="alert">{problem}</p>}
      <div class="form-end">
        {cancel && <button type="button" onClick={cancel}>Cancel</button>}
        <button type="submit" class="primary" disabled={busy}>{action}</button>
      </div>
    </form>
  )
}

export function Login({ cancel }: { cancel?: () => void }) {
  const submit: FormProps['submit'] = async (value) => {
    session.set(await send<Session>('POST', api('session'), { user: value('user').trim(), secret: value('secret') }))
    if (open.value === 'login') close()
  }
  return (
    <Form title="Log in" action="Log in" submit={submit} cancel={cancel}>
      <p class="muted">
        {session.value?.ownNodeOnly ? 'Accounts are valid only at the MDS and its replicas. Here,' : <><code>strake user add</code> makes accounts. Without one,</>} give the token in <code>{session.value?.hint}</code> or the password of <code>strake passwd</code>.
      </p>
      <label>
        Account
        <input name="user" autocomplete="username" placeholder="none" spellcheck={false} />
      </label>
      <label>
        Password or token
        <input name="secret" type="password" autocomplete="current-password" required />
      </label>
    </Form>
  )
}

function Steps({ change: { title, help, fields, plan: planOf } }: { change: Change }) {
  const [plan, setPlan] = useState<Plan | null>(null)
  const [result, setResult] = useState<ComponentChildren>(null)
  const review = async (value: (name: string) => string): Promise<void> => setPlan(await planOf(value))
  useLayoutEffect(() => void (fields || review(() => '').catch((e: Error) => setResult(<p class="problem" role="alert">{e.message}</p>))), [])
  if (result) return <Form key="result" title={title} action="Close" submit={close}>{typeof result === 'string' ? <pre>{result}</pre> : result}</Form>
  if (plan) {
    const run = async (): Promise<void> => {
      const said = await plan.run()
      changes.set(changes.value + 1)
      if (said) setResult(said)
      else close()
    }
    return <Form key="confirm" title={title} action="Confirm" submit={run} cancel={close}><Confirmation plan={plan} /></Form>
  }
  if (!fields) return <Form key="waiting" title={title} action="Cancel" submit={close}><p class="muted" aria-busy="true">Reading…</p></Form>
  return (
    <Form key="fields" title={title} action="Review" submit={review} cancel={close}>
      {help && <p class="muted">{help}</p>}
      <div class="fields">{fields.map((f) => (f.many ? <Checkboxes field={f} /> : <Input field={f} />))}</div>
    </Form>
  )
}

function Confirmation({ plan: { words, changes = [], command } }: { plan: Plan }) {
  return (
    <>
      {changes.length > 0 && (
        <table class="differences" id="differences">
          <thead><tr><th><span class="unseen">What</span></th><th>Now</th><th>Afterwards</th></tr></thead>
          <tbody>{changes.map((d) => <tr><th scope="row">{d.what}</th><td>{d.old}</td><td class={d.old === d.new ? '' : 'differs'}>{d.new}</td></tr>)}</tbody>
        </table>
      )}
      {words && <p class="plan">{words}</p>}
      {command && <p class="muted">As a command: <code>{command}</code></p>}
    </>
  )
}

function Input({ field: f }: { field: Field }) {
  const [value, setValue] = useState(f.value)
  const bound = { name: f.name, value, onInput: (e: Event) => setValue((e.target as HTMLInputElement).value) }
  const typed = f.secret ? <input {...bound} type="password" autocomplete="new-password" /> : <input {...bound} placeholder={f.placeholder} autocomplete="off" spellcheck={false} />
  return (
    <label class={f.wide ? 'wide' : undefined}>
      {f.label}
      {f.options ? <select {...bound}>{Object.entries(f.options).map(([v, word]) => <option value={v}>{word}</option>)}</select> : typed}
    </label>
  )
}

function Checkboxes({ field: f }: { field: Field }) {
  return (
    <fieldset class="wide">
      <legend>{f.label}</legend>
      {Object.entries(f.options ?? {}).map(([v, word]) => <label><input type="checkbox" name={f.name} value={v} defaultChecked={f.value.split(',').includes(v)} />{word}</label>)}
    </fieldset>
  )
}
