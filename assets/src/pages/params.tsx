import { Close, Details, NodeChoice, Switch } from '../components/choice'
import { ChangeButton, type Change } from '../components/dialog'
import { Panel } from '../components/panel'
import { buttons, link, Table, text, type Column } from '../components/table'
import { Title } from '../components/verdict'
import { api, changes, send, useAnswer } from '../lib/api'
import { clock, count } from '../lib/format'
import { choose, here, useChoice } from '../lib/route'
import type { Changed, Param, ParamChange, Params } from '../lib/types'

async function put(change: ParamChange): Promise<string | void> {
  const { changed } = await send<Changed>('PUT', api('params'), change)
  const lines = changed.map((c) => `${c.node ?? c.path}: ${c.error ?? c.value}`).join('\n')
  if (changed.some((c) => c.error)) throw new Error(lines)
  if (changed.some((c) => c.value.trim() !== change.value)) return lines
}

const scopes = { node: 'on this node', all: 'on all nodes', permanent: 'on all nodes, permanently' }

const setting = (p: Param): Change => ({
  title: p.path,
  help: p.help,
  fields: [
    { name: 'value', label: 'Value', value: p.value.trim().includes('\n') ? '' : p.value.trim() },
    { name: 'scope', label: 'Where', value: 'node', options: scopes },
  ],
  plan(value) {
    const scope = value('scope') as keyof typeof scopes
    const node = scope === 'node' ? (p.node ?? '') : ''
    return {
      words: `It is set to "${value('value')}" ${node ? 'on ' + node : scopes[scope]}.`,
      changes: [{ what: 'Value', old: p.value.trim().split('\n')[0]!, new: value('value') }],
      run: () => put({ path: p.path, value: value('value'), node, permanent: scope === 'permanent' }),
    }
  },
})

const removal = (path: string, old: string): Change => ({
  title: path,
  plan: () => ({ words: 'The permanent setting is removed.', changes: [{ what: 'Permanent value', old, new: 'none' }], run: () => put({ path, value: '', permanent: true }) }),
})

const columns: Column<Param>[] = [
  link('Parameter', 420, (p) => p.path, (p) => here({ param: p.path })),
  text('Value', 220, (p) => p.value.trim()),
  text('Meaning', 420, (p) => p.help),
  buttons(80, (p) => p.writable && <ChangeButton change={setting(p)}>Set</ChangeButton>),
]

const permanent: Column<Params['permanent'][number]>[] = [
  text('Pattern', 300, (p) => p.pattern),
  text('Value', 200, (p) => p.value),
  buttons(100, (p) => <ChangeButton change={removal(p.pattern, p.value)}>Remove</ChangeButton>),
]

/** Settings come first, those of targets and mounts before the rest. Fail points are for tests, and come last. */
const rank = (p: Param): number => (p.path.startsWith('fail') ? 3 : !p.writable ? 2 : /^(lod|mdt|obdfilter|osc|llite)\./.test(p.path) ? 0 : 1)

/** The tree of any node, as lctl get_param prints it. */
export function ParamsPage() {
  const [node, pattern, chosen, only] = [useChoice('node'), useChoice('pattern'), useChoice('param'), useChoice('only')]
  const json = api('params', { node, pattern })
  // Reading the whole tree is dear, so only a part of it is followed.
  const { answer, problem } = useAnswer<Params>(json, pattern ? 2000 : 0)
  const one = answer?.params.find((p) => p.path === chosen)
  const search = (e: Event): void => {
    e.preventDefault()
    choose({ pattern: String(new FormData(e.target as HTMLFormElement).get('pattern')).trim(), 'params.page': '' })
    changes.set(changes.value + 1)
  }
  const note = answer && `read at ${clock(answer.atMs)}${answer.more ? `; the first ${count(answer.params.length)} only, narrow the pattern` : ''}`
  return (
    <>
      <Title sub="Every setting and figure of a node, under the names that lctl uses.">Parameters</Title>
      <form class="controls" onSubmit={search}>
        <NodeChoice none="This process" />
        <input key={pattern} name="pattern" aria-label="Pattern" defaultValue={pattern} placeholder="A pattern to follow, such as osc.*.max_dirty_mb" spellcheck={false} />
        <button type="submit">Read</button>
      </form>
      <Table id="params" title="Tree" note={note} json={json} steady size={14} tools={<Switch name="only" label="Which" options={[['all', 'All'], ['settings', 'Settings']]} />} rows={answer?.params.filter((p) => !only || p.writable).sort((a, b) => rank(a) - rank(b)) ?? []} columns={columns} empty={problem ?? (answer ? 'Nothing matches the pattern on this node.' : 'Reading…')} />
      {one && (
        <Details of={chosen}>
          <Panel id="param" title={one.path} tools={<Close name="param" />}>
            <div class="picture"><p class="muted">{one.help}</p><pre tabIndex={0}>{one.value}</pre></div>
          </Panel>
        </Details>
      )}
      <Table id="permanent" title="Permanent settings" note="kept by the MGS, applied on every node" rows={answer?.permanent ?? []} columns={permanent} />
    </>
  )
}
