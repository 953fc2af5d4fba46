// An administrator looks after three hosts on the page of a follower. Run by TestUpkeepInBrowser (server/suite).

import { strict as assert } from 'node:assert'
import { ask, logIn, open, page, pictures, press, row, rows, run, see, settings, until, withRefusals } from './browser.mjs'
import { change, review } from './changes.mjs'

const password = ' correct horse '
const replica = (name) => `.server[data-replica="${name}"]`
const rowOf = (id, name) => `#${id} tr:has(:text-is("${name}"))`

async function logInAs(name, url) {
  await open('access', url)
  await page.getByLabel('Account', { exact: true }).fill(name)
  await logIn(password)
  await see('.session', 'Log out')
}

async function inTheBackground(steps) {
  await withRefusals(async () => { // The page reads on while the lead moves.
    await steps()
    await see('#hosts')
  })
}

await run({
  async 'accounts are made, and are valid on another replica'() {
    await open('access')
    await logIn()
    await change('New account', '#accounts', { name: 'ann', role: 'admin', password }, /Account ann: none > admin/)
    await change('New account', '#accounts', { name: 'vic', role: 'viewer', password }, /Account vic: none > viewer/)
    await change('New secret', rowOf('accounts', 'vic'), { token: 'yes' }, /sessions of vic/, /^strake_user_\w{26}$/)
    await row('accounts', (r) => r.Account === 'vic' && r['Logs in with'] === 'a password or a token')
    await withRefusals(async () => {
      await logInAs('vic', settings.other)
      for (const [route, table] of [['access', '#accounts'], ['cluster', '.server'], ['alerts', '#alerts'], ['snapshots', '#snapshots']]) {
        await open(route, settings.other)
        await see(table)
        assert.equal(await page.locator('main :is(.menu, button[title]:not(.command), .problem)').count(), 0, route)
      }
      await see('h1', 'There are no snapshots.')
      await open('files', settings.other)
      await see('main', 'is a viewer')
      await press('Log out')
      await logInAs('ann', settings.other)
    })
    await change('Remove', rowOf('accounts', 'vic'), null, /Account vic: exists > none/)
  },

  async 'alert destinations are added, tested and removed'() {
    await open('alerts', settings.other)
    await change('Add a webhook', '#alerts', { name: 'chat', webhook: settings.webhook }, /chat: none > http:\/\/127.0.0.1:\d+\/\.\.\.$/)
    await change('Add a mailbox', '#alerts', { name: 'ops', mail: 'ops@example.org', smtp: settings.smtp }, /ops@example.org/)
    for (const name of ['chat', 'ops']) await change('Test', rowOf('alerts', name), null, /sends one message/, 'has taken')
    await ask('alerted')
    await change('Remove', rowOf('alerts', 'ops'), null, /ops: exists > none/)
    await until('one destination', async () => (await rows('alerts')).length === 1)
    assert.doesNotMatch(await page.content(), /\/hidden/)
    await change('New silence', '#silences', { kind: 'target-space', subject: 'oss1' }, /target-space about oss1: none > for 2 h/)
    await row('silences', (r) => r.Subject === 'oss1' && r.By.startsWith('ann'))
    await pictures('alerts')
    await change('End', '#silences', null, /in force > ended/)
    await open('cluster', settings.other)
  },

  async 'a host enters and leaves maintenance, and the lead moves'() {
    await inTheBackground(async () => {
      assert.match(await review('Maintenance of the whole host', '#hosts', {}), /cannot be stopped now.*no majority/)
      await press('Cancel')
      await change('Maintenance', replica('mds0'), { forSec: '10m' }, /the MDT on mds0, strake-OST0000.: in service > in maintenance for 10 min.*\n.*leader/)
      await see('.finding', 'is in maintenance')
      await see('.finding .command', /^strake maintenance leave --wait \S+$/)
      await see(replica('mds0'), 'in maintenance for another')
      await pictures('maintenance')
      await change('End maintenance', replica('mds0'), null, /in maintenance > in service/)
      await change('Lead here', replica('mds0'), null, /leader: mds\d > mds0$/)
      await page.locator(`${replica('mds0')} button:text-is("Lead here")`).waitFor({ state: 'detached' })
    })
  },

  async 'the pages say who and what fills the file system'() {
    await ask('shell', 'mkdir -p big/inner small; head -c 3M /dev/urandom >big/inner/f; echo x >small/f; chown 1234 big/inner/f; sync big/inner/f')
    await open('quota', settings.other)
    await row('largest', (r) => r.Who === 'User 1234' && /^[56]\.\d+ MiB$/.test(r.Space))
    await pictures('largest')
    await open('', settings.other)
    await see('.cell', /Usable space left.*iB.*with 2 copies/)
    await pictures('usable')
    await open('files', settings.other)
    await press('What fills it?')
    await row('fills', (r) => r.Directory === 'big/' && r.Size === '3.00 MiB' && r.Inodes === '3')
    await pictures('fills')
    await press('big/', '#fills')
    await row('fills', (r) => r.Directory === 'inner/')
    await open('cluster', settings.other)
  },

  async 'a disk is swapped'() {
    const ost = '.target[aria-label="strake-OST0002"]'
    await change('Swap disk', ost, { step: 'stop' }, /can be unmounted/, 'is stopped')
    await ask('new disk')
    await change('Swap disk', ost, { step: 'replace' }, /is formatted/, 'in the place of strake-OST0002')
    await see('.target[aria-label="strake-OST0003"]', 'active')
  },

  async 'a fourth host joins, its token is revoked, and its replica is removed'() {
    await review('Add a host', '#hosts', { name: 'fourth', dir: `${settings.base}/4/mdt`, osts: `${settings.base}/4/a, ${settings.base}/4/b`, listen: settings.port, service: '' })
    await press('Confirm')
    await ask('paste', await page.innerText('.paste'))
    await see('.arrival', 'has arrived')
    await press('Close')
    await see(`${replica('fourth')} .target[aria-label="strake-OST0005"]`)
    await open('access', settings.other)
    await change('Revoke', rowOf('tokens', 'fourth'), null, /valid > revoked/)
    await open('cluster', settings.other)
    await change('Remove replica', replica('fourth'), null, /Replica fourth: \w+ > removed/)
    await page.locator(replica('fourth')).waitFor({ state: 'detached' })
    await open('events', settings.other)
    await row('events', (r) => Object.values(r).some((cell) => cell.includes('ann at 127.0.0.1')))
  },
})
