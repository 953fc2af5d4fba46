import type { Change } from '../components/dialog'
import { actions } from '../components/menu'
import { Waiting } from '../components/panel'
import { buttons, figure, state, Table, text, type Column } from '../components/table'
import { Title } from '../components/verdict'
import { api, useAnswer } from '../lib/api'
import { live } from '../lib/feed'
import { moment, plural } from '../lib/format'
import { useStore } from '../lib/store'
import type { AlertDestination, Finding, Refusal, Silence, Site } from '../lib/types'
import { choices, form, named, order } from './cluster-changes'

const formats = { '': 'strake', single: 'strake, one alert in each body', slack: 'Slack', teams: 'Teams', discord: 'Discord', 'google-chat': 'Google Chat', alertmanager: 'Alertmanager' }

const addWebhook = form('Send alerts to a webhook', 'It gets JSON by POST. Only its host is shown afterwards.', 'alert', [
  named,
  { name: 'format', label: 'Format', value: '', options: formats },
  { name: 'webhook', label: 'URL', value: '', wide: true },
])

const addHeartbeat = form('Call a heartbeat', 'It gets a GET every minute. Its service tells you when those stop, as when the whole cluster is down.', 'alert', [
  named,
  { name: 'heartbeat', label: 'URL', value: '', wide: true },
])

const addMail = form('Send alerts by mail', 'Every replica must be able to reach the server. For a login by OAuth, use strake alert add.', 'alert', [
  named,
  { name: 'mail', label: 'To', value: '' },
  { name: 'smtp', label: 'SMTP server', value: 'localhost:25' },
  { name: 'from', label: 'From', value: '', placeholder: 'the same address' },
  { name: 'user', label: 'User at the server', value: '', placeholder: 'no login' },
  { name: 'password', label: 'Password at the server', value: '', secret: true },
  { name: 'tls', label: 'TLS', value: '', options: { '': 'if it works', starttls: 'STARTTLS, required', tls: 'from the first byte', none: 'none' } },
  { name: 'auth', label: 'Login', value: '', options: { '': 'as offered', ...choices(['plain', 'login', 'cram-md5', 'scram-sha-1', 'scram-sha-256']) } },
])

const silence = (f?: Finding): Change =>
  form('Silence alerts', 'Without a subject, all findings of the kind are silenced.', 'alert/silence', [
    { name: 'kind', label: 'Kind of finding', value: f?.kind ?? '', placeholder: 'such as target-space' },
    { name: 'forSec', label: 'For', value: '2h' },
    { name: 'subject', label: 'Subject', value: f?.subject ?? '', placeholder: 'a host or a target', wide: true },
  ])

const destinationColumns: Column<AlertDestination>[] = [
  text('Destination', 130, (d) => d.name),
  text('Kind', 90, (d) => d.kind),
  text('To', 300, (d) => d.to),
  figure('Waiting', (d) => d.waiting),
  text('Problem', 320, (d) => d.problem),
  buttons(150, ({ name }) => actions({ Test: order(`Test ${name}`, 'alert/test', { name }), Remove: order(`Remove ${name}`, 'alert/remove', { name }) })),
]

const findingColumns: Column<Finding>[] = [
  text('Finding', 600, (f) => `${f.subject} ${f.title}`),
  state((f) => (f.held ? 'in maintenance' : f.tone === 'bad' ? 'critical' : 'warning'), (f) => f.tone),
  text('Kind', 150, (f) => f.kind),
  buttons(95, (f) => actions({ Silence: silence(f) })),
]

const silenceColumns: Column<Silence>[] = [
  text('Kind', 150, (s) => s.kind),
  text('Subject', 260, (s) => s.subject ?? 'any'),
  text('Until', 165, (s) => moment(Date.parse(s.until))),
  text('By', 220, (s) => s.by),
  buttons(80, ({ kind, subject }) => actions({ End: order('End a silence', 'alert/unsilence', { kind, subject }) })),
]

const refusalColumns: Column<Refusal>[] = [
  text('Time', 165, (r) => moment(Date.parse(r.at))),
  text('Destination', 130, (r) => r.destination),
  text('Message', 400, (r) => r.headline),
  text('Reason', 400, (r) => r.reason),
]

function summary(all: AlertDestination[]): string {
  const failing = all.filter((d) => d.problem).length
  const told = all.filter((d) => d.kind !== 'heartbeat').length
  if (failing > 0) return `${plural(failing, 'destination is', 'destinations are')} not reached.`
  return told > 0 ? `Alerts go to ${plural(told, 'destination')}.` : 'Nobody is told when a disk dies.'
}

/** Who is told of findings, and of which ones not. */
export function AlertsPage() {
  const { answer: site, problem } = useAnswer<Site>(api('cluster'), 2000)
  const { health } = useStore(live)
  if (!site || !health) return <Waiting problem={problem} />
  const { alerts = [], silences = [] } = site
  const refusals = alerts.flatMap((d) => d.refusals ?? [])
  const watched = alerts.some((d) => d.kind === 'heartbeat')
  return (
    <>
      <Title sub={watched ? 'A heartbeat notices if the whole cluster is down.' : 'Without a heartbeat, nobody is told if the whole cluster is down.'}>{summary(alerts)}</Title>
      <Table id="alerts" title="Destinations" rows={alerts} columns={destinationColumns}
        tools={actions({ 'Add a webhook': addWebhook, 'Add a mailbox': addMail, 'Add a heartbeat': addHeartbeat })} />
      {refusals.length > 0 && <Table id="refusals" title="Set aside" note="refused for good" rows={refusals} columns={refusalColumns} />}
      <Table id="current" title="Warnings and critical findings" rows={health.findings.filter((f) => f.tone === 'warn' || f.tone === 'bad')} columns={findingColumns} />
      <Table id="silences" title="Silences" rows={silences} columns={silenceColumns} tools={actions({ 'New silence': silence() })} />
    </>
  )
}
