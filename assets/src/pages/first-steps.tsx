import { ChangeButton } from '../components/dialog'
import { Panel } from '../components/panel'
import { Glyph } from '../components/status'
import { live } from '../lib/feed'
import { useStore } from '../lib/store'
import { backup } from './cluster-changes'
import { join } from './cluster-join'

const changes = { oss: join('oss'), client: join('client'), backup: backup() }

/** What a new file system still lacks. */
export function FirstSteps() {
  const steps = useStore(live).overview?.firstSteps
  if (!steps) return null
  return (
    <Panel id="steps" title="First steps" note={`${steps.filter((s) => s.done).length} of ${steps.length} done`}>
      <ol class="lines">
        {steps.map((s) => (
          <li>
            <Glyph look={s.done ? 'ok' : 'idle'} />
            <p class={s.done ? 'muted' : undefined}>{s.title}</p>
            {s.done ? <span class="muted">Done</span> : <ChangeButton change={changes[s.key]}>{changes[s.key].title}</ChangeButton>}
          </li>
        ))}
      </ol>
    </Panel>
  )
}
