import type { ComponentChildren } from 'preact'
import { useEffect, useRef } from 'preact/hooks'
import { api, useAnswer } from '../lib/api'
import { live, nameOf } from '../lib/feed'
import { choose, useChoice } from '../lib/route'
import { useStore } from '../lib/store'
import type { Clients } from '../lib/types'

/** One of a few values, kept in the address under name. The first option is the default. */
export function Switch({ name, label, options }: { name: string; label: string; options: [value: string, word: string][] }) {
  const chosen = useChoice(name, options[0]![0])
  return (
    <span class="switch" role="group" aria-label={label}>
      {options.map(([value, word], i) => (
        <button type="button" aria-pressed={value === chosen} onClick={() => choose({ [name]: i === 0 ? '' : value })}>
          {word}
        </button>
      ))}
    </span>
  )
}

/** One process of the file system, kept in the address as "node". */
export function NodeChoice({ none }: { none: string }) {
  const chosen = useChoice('node')
  const servers = useStore(live).overview?.nodes ?? []
  const clients = useAnswer<Clients>(api('clients'), 30_000).answer?.clients ?? []
  const names = new Set([...servers.map((n) => n.node), ...clients.map((c) => c.node).sort(), chosen].filter(Boolean))
  return (
    <select class="node-choice" aria-label="Node" value={chosen} onChange={(e) => choose({ node: e.currentTarget.value })}>
      <option value="">{none}</option>
      {[...names].map((name) => (
        <option key={name} value={name}>{nameOf(name)}</option>
      ))}
    </select>
  )
}

/** The details of something that the reader has picked; they are brought into view. */
export function Details({ of, children }: { of: string; children: ComponentChildren }) {
  const box = useRef<HTMLDivElement>(null)
  useEffect(() => void box.current!.scrollIntoView({ block: 'nearest' }), [of])
  return <div class="details" ref={box}>{children}</div>
}

export function Close({ name }: { name: string }) {
  return <button type="button" onClick={() => choose({ [name]: '' })}>Close</button>
}
