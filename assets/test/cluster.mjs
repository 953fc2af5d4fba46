// Every page of a real cluster under load from two clients. Run by TestDashboardInBrowser (server/suite).

import { strict as assert } from 'node:assert'
import { readFile } from 'node:fs/promises'
import { ask, headline, logIn, open, page, pictures, press, row, rows, run, see, settings, shot, until, withRefusals } from './browser.mjs'

const { file, job, mounts } = settings
const lctl = async (node, path) => (await ask('lctl', node, 'get_param', '-n', path)).trim()
const moving = (name) => until(`${name} above zero`, async () => parseFloat(await headline(name)) > 0)
/** Whether a text names a mount; the path of the first is the beginning of the second's. */
const names = (text, i) => new RegExp(`${mounts[i]}\\b`).test(text)

/** The page's figure catches up with what lctl has printed within one interval, and is never ahead of lctl. */
async function agrees(node, path, id, name, column) {
  const intervalMs = node === 'mds' ? 1000 : 3000 // a report every two seconds, then the next tick
  const shown = async () => Number((await rows(id, 'title')).find((r) => Object.values(r)[0].includes(name))?.[column])
  // On busy cores a reading can be late; a page that lags is late every time.
  await until(`${path} on the page within ${intervalMs} ms`, async () => {
    const before = Number(await lctl(node, path))
    const began = Date.now()
    const value = await until(`${path} >= ${before}`, () => shown().then((v) => v >= before && v))
    const lateMs = Date.now() - began
    const after = Number(await lctl(node, path))
    console.error(`${path}: lctl ${before}, page ${value} after ${lateMs} ms, lctl ${after}`)
    assert.ok(value <= after)
    return lateMs <= intervalMs
  })
}

/** No box moves or changes its size over an update. A new finding or row is news and may take room; then the next update counts. */
async function standsStill() {
  const { moved } = await until('an update without news', () =>
    page.evaluate(async () => {
      const all = (selector) => [...document.querySelectorAll(selector)]
      const news = () => all('.finding').map((f) => f.textContent.replace(/\d+/g, '')) + all('.panel:not(:has(.pager)) tr').length
      const place = (e) => JSON.stringify(e.getBoundingClientRect())
      const boxes = all('.top-end > *, h1, .cell, .card, .panel, .tools, .chart, .picture, th, td, .foot').map((e) => [e, place(e)])
      const before = news()
      await new Promise((done) => new MutationObserver(done).observe(document.querySelector('.link'), { subtree: true, characterData: true }))
      await new Promise(requestAnimationFrame)
      return news() === before && { moved: boxes.filter(([e, was]) => e.isConnected && place(e) !== was).map(([e]) => e.outerHTML.slice(0, 80)) }
    }))
  assert.deepEqual(moved, [])
}

async function looksRight(name) {
  await standsStill()
  await pictures(name)
}

async function csv(id) {
  const [download] = await Promise.all([page.waitForEvent('download'), press('CSV', '#' + id)])
  return readFile(await download.path(), 'utf8')
}

async function confirm() {
  await press('Confirm')
  await page.locator('dialog').waitFor({ state: 'hidden' })
}

const contendedObject = (r) => r.Resource === '/work/shared.dat' && r.Lock.startsWith('extent') && (names(r['Held by'], 0) || names(r['Held by'], 1))

await run({
  async 'a quota set on the page needs a login and a confirmation, and is enforced'() {
    await open('quota')
    await press('Set limits')
    await logIn()
    await page.getByLabel('Number').fill(String(settings.user))
    await page.getByLabel('Space, hard').fill('8')
    await withRefusals(async () => {
      await press('Review')
      await see('[role=alert]', 'one of the units')
    })
    await page.getByLabel('Space, hard').fill('8M')
    assert.equal(await page.locator('.reach').count(), 0)
    await shot('change')
    await press('Review')
    await see('.differs', '8.0 MiB')
    assert.equal(await ask('write'), '')
    await confirm()
    assert.match(await ask('write'), /quota exceeded/i)
    await press('Edit', '#grace')
    await page.locator('dialog [name=space]').fill('3d')
    await press('Review')
    await confirm()
    await row('grace', (r) => r.Kind === 'User' && r.Space === '3 days' && r.Inodes === '7 days')
  },
  async 'files: a hostile name is text, and a composite layout is drawn'() {
    await open('files')
    await press('work/')
    await row('entries', (r) => r.Name === file)
    assert.match(await csv('entries'), /^'=1\+1,file/m)
    await press(file)
    await see('h1', file)
    await page.goBack()
    await press('composite')
    await row('layout', (r) => r.Pattern === 'on the MDT')
    assert.deepEqual(await page.locator('.lanes div').allTextContents(), ['MDT', 'strake-OST0000', 'strake-OST0001', 'no objects yet'])
    assert.equal((await rows('layout'))[1].Target, 'strake-OST0001')
    await looksRight('files')
  },
  async 'a parameter of another node is read and set'() {
    const path = 'obdfilter.strake-OST0000.job_cleanup_interval'
    await open('params?only=settings')
    await row('params', (r) => r.Change === 'Set')
    assert.ok((await rows('params')).every((r) => !r.Parameter.startsWith('fail')))
    await page.getByLabel('Node', { exact: true }).selectOption(`${settings.host}:strake-OST0000`)
    await see('#params tbody', 'OST0000')
    await looksRight('params')
    await page.getByLabel('Filter Tree').fill(path)
    await row('params', (r) => r.Parameter === path && r.Value === '600')
    await press('Set', '#params')
    await page.locator('dialog [name=value]').fill('777')
    await press('Review')
    await confirm()
    assert.equal(await lctl('oss0', path), '777')
    await row('params', (r) => r.Value === '777')
  },
  async 'a client is profiled'() {
    await open(`profile?seconds=1&node=${settings.host}:${mounts[0]}`)
    for (const [kind, words] of [['Allocations', 'allocated'], ['CPU', 'processor time']]) {
      await press(kind)
      await until(`frames of ${kind}`, async () => {
        await press('Measure')
        await see('.title', words)
        return (await page.locator('.flame button').count()) > 3
      })
    }
    await see('.title', mounts[0])
    await looksRight('profile')
    await page.locator('.flame button').last().press('Enter')
    await until('one stack', () => page.$$eval('.flame button', (all) => all.every((b) => b.style.width === '100%')))
  },
  async 'contended resources show with path, holders and waiters'() {
    await open('locks')
    await row('resources', contendedObject)
    await row('resources', (r) => r.Resource === `/work/${file}` && names(r['Held by'], 0) && names(r['Wanted by'], 1))
    assert.ok(names(await page.locator('.waits .holder title').first().textContent(), 0))
    await page.locator('.waits a', { hasText: file }).click()
    await row('queues', (r) => r.State === 'waiting' && r.Mode === 'PW' && r.Covers === '[0, 4096)' && names(r.Client, 1))
    await row('queues', (r) => r.State === 'waiting' && r.User === 'root' && /\.0$/.test(r.Job))
    await row('queues', (r) => r.State === 'granted' && r.User === 'root' && r.Job === job)
    await row('resources', (r) => contendedObject(r) && r['Held by'].includes(`root (${job}) on `))
    await see('.waits .holder text', `root (${job})`)
    await agrees('oss0', 'ldlm.namespaces.*OST0000*.blocking_asts', 'conflicts', 'OST0000', 'Call-backs')
    await page.getByLabel('Node', { exact: true }).selectOption(`${settings.host}:${mounts[0]}`)
    await row('caches', (r) => r.Namespace === 'strake-MDT0000-mdc' && parseInt(r.Locks) > 0)
    await looksRight('locks')
    // The second holder has other bytes: nobody waits for it.
    assert.equal((await rows('queues')).length, 3)
    await press('Table', '#waits')
    assert.equal((await rows('waits')).filter((r) => r.Resource.endsWith(file)).length, 1)
    await row('waits', (r) => r['Waiting user'] === 'root' && r['Holding job'] === job)
    await page.getByLabel('Filter Most contended').fill('shared.dat extent')
    await press('/work/shared.dat', '#resources')
    await press('Call back')
    await confirm()
  },
  async 'hash tables are drawn'() {
    await open('hashtables')
    await see('.chains-bar')
    await moving('Memory')
    await see('#past .plot-value', /\d .iB/)
    await looksRight('hashtables')
  },
  async 'targets; tables sort, filter and export, and the address keeps it'() {
    await open('targets')
    await agrees('mds', 'osd-strake.*MDT0000.txg_commits', 'stores', 'MDT0000', 'Commits')
    assert.equal((await rows('requests'))[0].Exports, await lctl('mds', 'mdt.*.num_exports'))
    assert.equal((await rows('targets', 'title'))[1].Size / 1024, Number(await lctl('oss0', 'obdfilter.*.kbytestotal')))
    await looksRight('targets')
    await page.keyboard.press('/')
    await page.keyboard.type('ost')
    await page.locator('#targets thead button').first().press('Enter')
    await page.keyboard.press('Enter')
    await page.reload()
    await see('#targets [aria-sort=descending]')
    assert.deepEqual((await rows('targets')).map((r) => r.Target), ['strake-OST0001', 'strake-OST0000'])
    assert.match(await csv('targets'), /^Target,State,.*,Size \(bytes\),.*\r\nstrake-OST0001,active,.*\r\nstrake-OST0000,.*\r\n$/)
  },
  async 'clients, reached by the keyboard'() {
    await page.keyboard.press(']')
    for (const i of [0, 1]) await row('clients', (r) => names(r.Client, i) && parseFloat(r.Writing) > 0)
    await page.locator('#clients tbody a').first().press('Enter')
    await row('imports', (r) => r.Target === 'strake-OST0001' && r.State === 'connected')
    await looksRight('clients')
  },
  async 'jobs: a hostile name is text'() {
    await open('jobs?job=' + encodeURIComponent(job))
    await row('jobs', (r) => r.Job === job && parseFloat(r.Writing) > 0)
    await see('#job h2', job)
    await press('Limit this job')
    await page.locator('dialog [name=name]').fill('slow')
    await page.locator('dialog [name=ops]').fill('1')
    await press('Review')
    await confirm()
    await row('limits', (r) => r.Limit === 'slow' && r['Applies to'] === 'Job ' + job.replace(/[*?[\\]/g, '\\$&'))
    await row('jobs', (r) => r.Job === job && parseFloat(r.Waiting) > 0)
    await looksRight('jobs')
    await press('Remove', '#limits')
    await confirm()
    await see('#limits', 'Nobody is limited.')
    await press('Set jobid_var')
    await page.locator('dialog [name=value]').fill('SLURM_JOB_ID')
    await press('Review')
    await confirm()
    await until('the client has it', async () => (await lctl('client', 'jobid_var')) === 'SLURM_JOB_ID')
    await open('params?pattern=jobid*')
    await press('Remove', '#permanent')
    await confirm()
    await see('#permanent .no-rows')
  },
  async 'quota shows who is at the limit, and where'() {
    await open(`quota?id=usr:${settings.user}`)
    await row('ids', (r) => r.State === 'at the limit' && r.Hard === '8.00 MiB')
    await row('shares', (r) => r.Used.endsWith('MiB'))
    await moving('Writes refused')
    await looksRight('quota')
  },
  async recovery() {
    await open('recovery')
    await see('h1', 'All 3 targets are in service.')
    await looksRight('recovery')
  },
  async 'every change is an event'() {
    await open('events')
    for (const what of [`quota of usr ${settings.user}`, 'was set to "777"']) await row('events', (r) => r['What happened'].includes(what) && r.By === 'admin at 127.0.0.1')
    await looksRight('events')
  },
  async 'the dashboards of a client and of an OSS show the whole file system'() {
    for (const url of settings.others) {
      await open('locks', url)
      await row('resources', contendedObject)
      await open('', url)
      await moving('Metadata')
      assert.equal((await rows('targets')).length, 3)
      await open('quota', url)
      await row('ids', (r) => r.Hard === '8.00 MiB')
      await press('Set limits')
      await see('dialog .reach', `the dashboard of the MDS on ${settings.host}`)
      await see('dialog .muted', 'Accounts are valid only at the MDS')
    }
    await shot('elsewhere')
  },
  async 'the overview has the traffic of other nodes, as a graph and as a table'() {
    await open('')
    await moving('Writing')
    await row('operations', (r) => r.At === 'OST' && parseFloat(r.p99) > 0)
    assert.equal(await headline('Clients'), '2')
    await see('.finding.tone-idle', `User ${settings.user}`)
    await looksRight('overview')
    await page.locator('.plots').press('ArrowLeft')
    await see('#activity .panel-note', /^at \d/)
    await press('Table', '#activity')
    await row('activity', (r) => parseFloat(r['Data, written']) > 0)
  },
  async 'a killed OST turns the overview within 5 s'() {
    await open('')
    await page.evaluate(() => {
      const says = () => document.querySelector('.finding.tone-bad')?.textContent.includes('strake-OST0001 is down')
      window.turned = new Promise((done) => new MutationObserver(() => says() && done(Date.now())).observe(document.body, { subtree: true, childList: true, characterData: true }))
    })
    const killedMs = Number(await ask('kill'))
    await see('.finding', /OSS .* has been down for \d+ s; 2 clients wait/)
    const tookMs = (await page.evaluate(() => window.turned)) - killedMs
    console.error(`the overview turned after ${tookMs} ms`)
    assert.ok(tookMs > 0 && tookMs < 5000)
    assert.equal(await page.locator('.finding', { hasText: 'does not reach strake-OST0001' }).count(), 0)
    await shot('trouble')
  },
  async 'a recovery that waits for a frozen client is aborted on the page'() {
    await ask('rest')
    await ask('freeze')
    await open('recovery')
    await row('missing', (r) => names(r.Client, 0) && r['Awaited by'] === 'strake-OST0000')
    await row('recovery', (r) => r.Target === 'strake-OST0000' && r.Expected - r.Back === 1)
    await press('Abort', '#recovery tr:has-text("OST0000")')
    await see('.plan', 'strake-OST0000 stops waiting')
    await shot('abort')
    await confirm()
    await row('recovery', (r) => r.Target === 'strake-OST0000' && r.State === 'in service' && Number(r.Evicted) > 0)
    await open('events?kind=change')
    await row('events', (r) => r['What happened'].includes('OST0000.abort_recovery'))
    await ask('thaw')
  },
  async 'a client evicted on the page is an event with its cause'() {
    await open(`clients?clients.filter=${mounts[1]}`)
    await press('Evict')
    await confirm()
    await open('events?kind=eviction')
    await row('events', (r) => names(r['What happened'], 1) && r.Cause.includes('administrator'))
  },
})
