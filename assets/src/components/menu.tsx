import { isViewer, session } from '../lib/api'
import { useStore } from '../lib/store'
import { ChangeButton, type Change } from './dialog'

/** Changes by the word on their button. */
export type Changes = Record<string, Change>

const buttonsOf = (changes: Changes) => Object.entries(changes).map(([word, c]) => <ChangeButton key={word} change={c}>{word}</ChangeButton>)

export const actions = (changes: Changes) => <span class="actions">{buttonsOf(changes)}</span>

/** Closes every open menu but the one whose own button was pressed. */
function closeMenus(e: Event): void {
  if (e instanceof KeyboardEvent && e.key !== 'Escape') return
  const toggled = e.type === 'click' && (e.target as Element).closest('summary')?.parentElement
  for (const menu of document.querySelectorAll<HTMLDetailsElement>('.menu[open]')) menu.open = menu === toggled
}

addEventListener('click', closeMenus)
addEventListener('keydown', closeMenus)

/** The changes of one thing, behind one button. */
export function Menu({ of, changes }: { of: string; changes: Changes }) {
  if (isViewer(useStore(session)) || Object.keys(changes).length === 0) return null
  return (
    <details class="menu">
      <summary aria-label={`Actions for ${of}`} title={`Actions for ${of}`}>…</summary>
      <div>{buttonsOf(changes)}</div>
    </details>
  )
}
