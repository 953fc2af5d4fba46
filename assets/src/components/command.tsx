// Text that is meant for a terminal.

import { useRef, useState } from 'preact/hooks'

/** Without the clipboard, as on a page without TLS, the text is selected instead. */
const copy = async (text: string, element: HTMLElement): Promise<boolean> => {
  try {
    await navigator.clipboard.writeText(text)
    return true
  } catch {
    getSelection()!.selectAllChildren(element)
    return false
  }
}

export function Paste({ text }: { text: string }) {
  const [copied, setCopied] = useState(false)
  const shown = useRef<HTMLPreElement>(null)
  return (
    <>
      <pre class="paste" ref={shown}>{text}</pre>
      <button type="button" onClick={() => void copy(text, shown.current!).then(setCopied)}>{copied ? 'Copied' : 'Copy'}</button>
    </>
  )
}
