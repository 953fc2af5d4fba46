import { useEffect, useLayoutEffect } from 'preact/hooks'
import { Dialog, Login, SessionButton } from './components/dialog'
import { LinkBanner, LinkState } from './components/link'
import { Mark } from './components/mark'
import { ThemeButton } from './components/theme-button'
import { Title } from './components/verdict'
import { isViewer, mayRead, paused, session } from './lib/api'
import { listen, live } from './lib/feed'
import { address, route } from './lib/route'
import { useStore } from './lib/store'
import { groups, pages } from './pages'

function onKey(e: KeyboardEvent): void {
  if (e.metaKey || e.ctrlKey !== e.altKey || (e.target as Element).closest('input, select, dialog')) return
  const step = { '[': pages.length - 1, ']': 1 }[e.key]
  if (step) location.hash = address(pages[(pages.findIndex((p) => p.route === route.value.page) + step) % pages.length]!.route)
  else if (e.key === '/') document.querySelector<HTMLElement>('main input[type=search]')?.focus()
  else if (e.key === 'p') paused.set(!paused.value)
  else return
  e.preventDefault()
}

function centreTab(): void {
  const middle = (e: Element): number => e.getBoundingClientRect().left + e.clientWidth / 2
  const tab = document.querySelector('.nav [aria-current]')
  const nav = document.querySelector('.nav')!
  if (tab) nav.scrollBy(middle(tab) - middle(nav), 0)
}

export function App() {
  const current = useStore(route).page
  const { overview, link } = useStore(live)
  const who = useStore(session)
  const page = pages.find((p) => p.route === current)
  const readable = mayRead(who)
  useLayoutEffect(() => addEventListener('keydown', onKey), [])
  useLayoutEffect(() => listen(page?.topic ?? ''), [page, readable])
  useEffect(() => {
    scrollTo(0, 0)
    // The tabs move when the font arrives and when the window changes its width.
    const sizes = new ResizeObserver(centreTab)
    document.querySelectorAll('.nav, .nav a').forEach((e) => sizes.observe(e))
    return () => sizes.disconnect()
  }, [page])
  useEffect(() => {
    document.title = [...new Set([page?.title, overview?.fsname, 'strake'])].filter(Boolean).join(' · ')
  }, [page, overview?.fsname])
  return (
    <>
      <button type="button" class="skip" onClick={() => document.querySelector('main')!.focus()}>
        Skip to content
      </button>
      <header class="top">
        <div class="top-in">
          <a class="brand" href="#/" aria-label="strake, first page">
            <Mark />
            <span class="brand-name">strake</span>
          </a>
          <nav class="nav" aria-label="Pages">
            {Object.entries(groups).map(([name, members]) => (
              <div role="group" aria-label={name}>
                {members.map((p) => <a href={address(p.route)} aria-current={p === page ? 'page' : undefined}>{p.title}</a>)}
              </div>
            ))}
          </nav>
          <div class="top-end">
            {readable && <LinkState />}
            <SessionButton />
            <ThemeButton />
          </div>
        </div>
      </header>
      {readable && <LinkBanner />}
      <main tabIndex={-1} class={readable && link.state === 'lost' ? 'page-old' : undefined} aria-label={page?.title}>
        {!page ? (
          <p class="empty">
            There is no page at this address. <a href="#/">Go to the overview.</a>
          </p>
        ) : !readable || (page.needsLogin && !who?.loggedIn) ? (
          <div class="panel gate">
            <Login />
          </div>
        ) : page.secret && isViewer(who) ? (
          <Title sub={`It shows ${page.secret}, and ${who!.user} is a viewer.`}>This page is for admins.</Title>
        ) : (
          <page.component />
        )}
      </main>
      <Dialog />
      <footer class="foot">
        <span><kbd>[</kbd> <kbd>]</kbd> pages</span>
        <span><kbd>/</kbd> filter</span>
        <span><kbd>p</kbd> hold the figures</span>
        <a class="foot-end" href="/metrics">Prometheus</a>
        <a href="/api/v1/openapi.json">API</a>
        <a href="/assets/licences.txt">Licences</a>
      </footer>
    </>
  )
}
