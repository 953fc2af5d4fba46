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

/** A tool with its verb, which is two words for some. */
const tool = String.raw`(?:lctl [a-z_]+|lfs (?:mirror |trash )?[a-z]+|strake (?:(?:maintenance|alert|user|token|node|service) [a-z]+|check|doctor|status|restore|upgrade|passwd))`
/** Within a sentence, arguments are the words that no sentence has: options, placeholders, paths and numbers. */
const argument = String.raw`(?:-[\w-]+|[\w-]*[A-Z\d/=*](?:[\w/=*-]|[.,:](?=\S))*|\w+\.(?:[\w/=*-]|[.,:](?=\S))+)`
/** After a colon or a semicolon, a command runs to the next punctuation. */
const command = new RegExp(String.raw`((?<=[:;] )${tool}(?:(?! (?:on its host|and|says|shows|lists)\b)[^.,;]|[.,](?=\S))*|\b${tool}(?: ${argument})*)`)

function Command({ text }: { text: string }) {
  const [copied, setCopied] = useState(false)
  const onClick = (e: Event): void => void copy(text, e.currentTarget as HTMLElement).then(setCopied)
  return <button type="button" class="command" title={copied ? 'Copied' : 'Copy'} data-copied={copied} onClick={onClick} onBlur={() => setCopied(false)}>{text}</button>
}

/** Advice with its commands set apart. A click copies one. */
export function Advice({ text }: { text: string }) {
  return <>{text.split(command).map((part, i) => (i % 2 ? <Command text={part} /> : part))}</>
}
