import type { ComponentChildren } from 'preact'
import { live } from '../lib/feed'
import { count, moment } from '../lib/format'
import { choose, useChoice } from '../lib/route'
import { useStore } from '../lib/store'
import type { Finding, Health } from '../lib/types'
import { Advice } from './command'
import { Spark } from './spark'
import { Glyph } from './status'

const firstFindings = 4

/** The answer on top of a page: what is the matter, why, and what to do. Its children are the figures of the headline. */
export function Verdict({ health, sub, children }: { health: Health; sub: string; children?: ComponentChildren }) {
  const findings = useChoice('findings') ? health.findings : health.findings.slice(0, firstFindings)
  return (
    <section class="answer" aria-labelledby="answer-title">
      <div class="answer-head">
        <Glyph look={health.tone} size={24} />
        <Title sub={sub}>{health.title}</Title>
      </div>
      <div role="status" aria-atomic="false">
        {findings.length > 0 && (
          <ul class="findings">
            {findings.map((f) => <FindingRow finding={f} />)}
            {findings.length < health.findings.length && (
              <li class="finding">
                <button type="button" onClick={() => choose({ findings: 'all' })}>Show all {health.findings.length}</button>
              </li>
            )}
          </ul>
        )}
      </div>
      {children && <dl class="headline">{children}</dl>}
    </section>
  )
}

export function Title({ sub, children }: { sub: string; children: ComponentChildren }) {
  return (
    <div class="title">
      <h1 id="answer-title" title={typeof children === 'string' ? children : undefined}>{children}</h1>
      <p title={sub}>{sub}</p>
    </div>
  )
}

function FindingRow({ finding: f }: { finding: Finding }) {
  return (
    <li class={`finding tone-${f.tone}`}>
      <Glyph look={f.tone} />
      <div>
        <p>
          <b>{f.subject}</b> {f.title}.
        </p>
        {f.targets && <ul class="affected">{f.targets.map((t) => <li>{t.name} {t.title}.</li>)}</ul>}
        <p class="finding-remedy"><Advice text={f.remedy} /></p>
        {f.effects?.map((e) => <p class="effect">{e.subject} {e.title}{e.unknownSinceMs ? ` at ${moment(e.unknownSinceMs)}` : ''}. <span class="finding-remedy"><Advice text={e.remedy} /></span></p>)}
      </div>
    </li>
  )
}

interface CellProps {
  name: string
  say?: (v: number) => string
}

/** A figure of the headline, with a note or a small picture under it. */
export function Cell({ name, value, say = count, children }: CellProps & { value: number | undefined; children?: ComponentChildren }) {
  return (
    <div class="cell">
      <dt>{name}</dt>
      <dd class="figure num">{value === undefined ? '–' : say(value)}</dd>
      <dd class="cell-foot">{children}</dd>
    </div>
  )
}

const sparkPoints = 60

/** The newest value of a series, above its last minute. */
export function SeriesCell({ series, ...cell }: CellProps & { series: string }) {
  const { past } = useStore(live)
  const values = past?.v[past.keys.indexOf(series)]?.slice(-sparkPoints) ?? []
  return (
    <Cell {...cell} value={values.at(-1) ?? undefined}>
      <Spark values={values.slice(values.lastIndexOf(null) + 1)} length={sparkPoints} />
    </Cell>
  )
}
