import type { ComponentChildren } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import { NodeChoice, Switch } from '../components/choice'
import { Panel, Waiting } from '../components/panel'
import { figure, share, Table, text, type Column } from '../components/table'
import { Title } from '../components/verdict'
import { api, send } from '../lib/api'
import { nameOf } from '../lib/feed'
import { bytes, nanoseconds, percent, sum } from '../lib/format'
import { choose, useChoice } from '../lib/route'
import { Store, useStore } from '../lib/store'
import type { Frame, Profile } from '../lib/types'

/** The last measurement outlives a visit to another page. */
const taken = new Store<{ busy?: boolean; profile?: Profile; problem?: string }>({})

interface Cost {
  name: string
  self: number
  total: number
}

/** Sums the frames by function. One that calls itself counts once in its total. */
function costsOf(root: Frame): Cost[] {
  const costs = new Map<string, Cost>()
  const visit = (f: Frame, callers: string[]): void => {
    const cost = costs.get(f.name) ?? { name: short(f.name), self: 0, total: 0 }
    costs.set(f.name, cost)
    cost.self += f.value - (sum(f.children ?? [], (c) => c.value) ?? 0)
    if (!callers.includes(f.name)) cost.total += f.value
    f.children?.forEach((c) => visit(c, [...callers, f.name]))
  }
  root.children?.forEach((c) => visit(c, []))
  return [...costs.values()].sort((a, b) => b.self - a.self)
}

const short = (name: string): string => name.replace(/^[^[(]*\//, '')

/** What a process spends its time or its memory on. */
export function ProfilePage() {
  const [node, kind, seconds] = [useChoice('node'), useChoice('kind', 'cpu'), useChoice('seconds', '5')]
  const { busy, profile: p, problem } = useStore(taken)
  const costs = useMemo(() => (p ? costsOf(p.root) : []), [p])
  const say = p?.unit === 'bytes' ? bytes : nanoseconds
  const measure = (e: Event): void => {
    e.preventDefault()
    taken.set({ busy: true })
    send<Profile>('GET', api('profile', { node, kind, seconds })).then((profile) => taken.set({ profile }), (e: Error) => taken.set({ problem: e.message }))
  }
  const columns: Column<Cost>[] = [
    text('Function', 420, (c) => c.name),
    share('Own share', (c) => c.self / p!.root.value, 2, 2),
    figure('Itself', (c) => c.self, say),
    figure('With what it calls', (c) => c.total, say),
  ]
  return (
    <>
      <Title sub={p ? `${nameOf(p.node)}: ${say(p.root.value)} ${p.kind === 'cpu' ? 'of processor time' : 'allocated'} in ${p.seconds} s` : 'Measures a running server or client for a few seconds.'}>
        {!p ? 'Profile' : costs[0] ? `${percent(costs[0].self / p.root.value)} goes to ${costs[0].name}.` : 'The process was idle.'}
      </Title>
      <form class="controls" onSubmit={measure}>
        <NodeChoice none="This process" />
        <Switch name="kind" label="What to measure" options={[['cpu', 'CPU'], ['allocs', 'Allocations']]} />
        <label>
          Seconds <input type="number" min="1" max="30" required defaultValue={seconds} onChange={(e) => choose({ seconds: e.currentTarget.value })} />
        </label>
        <button type="submit" class="primary" disabled={busy}>{busy ? 'Measuring…' : 'Measure'}</button>
      </form>
      {problem && <Waiting problem={problem} />}
      {p && costs.length > 0 && (
        <>
          <Flame root={p.root} say={say} />
          <Table id="functions" title="Functions" note="the filter also marks frames in the graph" rows={costs} columns={columns} />
        </>
      )}
    </>
  )
}

const frameHeight = 20
/** Narrower frames could not be seen. */
const leastPart = 0.002

function Flame({ root, say }: { root: Frame; say: (v: number) => string }) {
  const [zoom, setZoom] = useState([root])
  const marked = useChoice('functions.filter').toLowerCase()
  const frames: ComponentChildren[] = []
  let depth = 0
  const draw = (stack: Frame[], left: number, width: number): void => {
    const f = stack.at(-1)!
    depth = Math.max(depth, stack.length)
    const look = marked && short(f.name).toLowerCase().includes(marked) ? 'marked' : /^(runtime|syscall|internal)\b/.test(f.name) ? 'system' : undefined
    const style = { left: `${100 * left}%`, width: `${100 * width}%`, top: `${(stack.length - 1) * frameHeight}px` }
    frames.push(
      <button type="button" class={look} style={style} tabIndex={width < 0.05 ? -1 : 0} title={`${f.name}: ${say(f.value)}, ${percent(f.value / root.value)}`} onClick={() => setZoom(stack)}>
        {width > 0.02 && short(f.name)}
      </button>,
    )
    if (stack.length < zoom.length) return draw(zoom.slice(0, stack.length + 1), 0, 1)
    for (const child of f.children ?? []) {
      const part = (width * child.value) / f.value
      if (part >= leastPart) draw([...stack, child], left, part)
      left += part
    }
  }
  draw([root], 0, 1)
  return (
    <Panel id="flame" title="Flame graph" note="callers above what they call; pick a frame to zoom in, the top one to zoom out">
      <div class="picture">
        <div class="flame" style={{ height: `${depth * frameHeight}px` }}>{frames}</div>
      </div>
    </Panel>
  )
}
