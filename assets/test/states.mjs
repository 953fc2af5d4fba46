// States that TestPageInBrowser (ui/dash) stages: a recovery that waits, grace times, a silent target, a lost server, a remote login.

import { strict as assert } from 'node:assert'
import { ask, logIn, open, page, pictures, press, row, rows, run, see, settings, shot, withRefusals } from './browser.mjs'

const hostile = `<img src=x onerror="document.title='taken'">`

await run({
  async 'a recovery names who is missing, and counts down'() {
    await open('recovery')
    await see('h1', 'strake-MDT0000 takes its clients back: 7 of 8 are here, 4 are done.')
    await see('#missing', hostile)
    await see('.findings', 'lctl abort_recovery strake-MDT0000')
    const first = await row('recovery', (r) => r.Queued === '312' && r.Change === 'Abort')
    await row('recovery', (r) => parseInt(r['Time left']) < parseInt(first['Time left']))
    await row('transactions', (r) => r['Not on disk'] === '1,500')
    await row('imports', (r) => r.Target.endsWith('OST0001') && r.State.startsWith('disconn'))
    await shot('recovering')
  },
  async 'who is nearest to a limit comes first'() {
    await open('quota?id=usr:1042')
    await row('ids', (r) => r['Grace left'] === '5 days')
    const [first] = await rows('ids')
    assert.deepEqual([first.Who, first.State, first.Space, first.Soft], ['User 1042', 'at the limit', '100 GiB', '90.0 GiB'])
    await see('#shares', 'strake-OST0001')
  },
  async 'hostile clients and rules are text'() {
    await open('locks')
    await row('resources', (r) => (r['Held by'] + r['Wanted by']).includes(hostile))
    await open('hashtables?columns=limits')
    await see('#tables', `max_cached_objects: ${hostile}`)
    assert.equal(await page.locator('img').count(), 0)
  },
  async 'a silent target shows its age in place of its figures'() {
    await ask('trouble')
    await open('')
    const silent = await row('targets', (r) => /^down, 9\d s$/.test(r.State))
    assert.deepEqual([silent.Left, silent.Reading], ['–', '–'])
  },
  async 'a rebuild shows its progress, and that nothing else may fail'() {
    await see('#redundancy', '1200 files have one usable copy')
    await see('.findings', 'other copies or parity serve its files')
    await row('copying', (r) => r.Work === 'Rebuild' && r.Done.startsWith('25'))
    await pictures('rebuild')
  },
  async 'erasure coding shows what it saves, and which writers wait'() {
    await see('#coding', 'Space saved')
    await row('thaws', (r) => r.File === '/<b>cold</b>' && r.Done.startsWith('50'))
  },
  'a server goes and comes back': () =>
    withRefusals(async () => {
      await ask('stop')
      await see('.banner', 'No connection to the server for')
      await ask('start')
      await page.locator('.banner').waitFor({ state: 'detached' })
    }),
  'off loopback the login comes first': () =>
    withRefusals(async () => {
      await open('params', settings.remote)
      await logIn('wrong')
      await see('[role=alert]', 'neither the password')
      await logIn()
      await see('#params', 'osc.x.max_dirty_mb')
      await see('.link', 'Live')
    }),
  async 'logging out hides everything'() {
    await press('Log out')
    await see('.gate')
  },
})
