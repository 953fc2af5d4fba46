// An administrator builds and runs a file system with nothing but the page. Run by TestAdministrationInBrowser (server/suite).

import { strict as assert } from 'node:assert'
import { ask, logIn, open, page, pictures, press, row, rows, run, see, settings, withRefusals } from './browser.mjs'
import { change, review } from './changes.mjs'

const { base, hostile, fsname } = settings
const ost = (index) => `.target[aria-label="${fsname}-OST000${index}"]`
const shell = (script) => ask('shell', script)

async function add(button, within, fields) {
  await review(button, within, fields)
  await press('Confirm')
  await see('.arrival', 'Waiting')
  await ask('paste', fields.name, await page.innerText('.paste'))
  await see('.arrival', 'has arrived')
  if (fields.root) await pictures('join')
  await press('Close')
}

await run({
  async 'each route needs the login and the CSRF token'() {
    const { paths } = await (await page.request.get(settings.url + 'api/v1/openapi.json')).json()
    const routes = Object.entries(paths).flatMap(([path, methods]) => Object.keys(methods).map((method) => [method, path]))
      .filter(([method, path]) => /cluster|trash|snapshots/.test(path) || (method !== 'get' && !path.endsWith('session')))
    assert.ok(routes.length >= 20)
    const allAnswer = async (status) => {
      for (const [method, path] of routes) {
        for (const query of ['', '?preview=1']) assert.equal((await page.request.fetch(settings.url + path.slice(1) + query, { method, data: {} })).status(), status, path)
      }
    }
    await allAnswer(401)
    await open('')
    await see('.finding', 'has no backup and no replica')
    await open('cluster')
    await logIn()
    await see('#steps', '0 of 3 done')
    await allAnswer(403)
    await pictures('cluster-new')
  },

  async "two OSS and a client join with the page's commands"() {
    await add('Add an OSS', '#steps', { name: 'first', dir: `${base}/${hostile} it's`, listen: settings.ports[0] })
    await add('Add a client', '#steps', { name: 'client', dir: `${base}/mnt`, root: 'yes' })
    await shell(`mkdir -p '${hostile}/sub'; head -c 2M /dev/urandom | tee ../sample | dd of='${hostile}/sub/data' conv=fsync bs=1M`)
    await add('Add an OSS', '#hosts', { name: 'second', dir: `${base}/ost1`, listen: settings.ports[1] })
    await see(ost(0), `${base}/${hostile} it's`)
    await see(ost(1), 'active')
  },

  async 'pools, nodemaps, rebuild and scrub'() {
    await change('New pool', '#pools', { name: 'flash', osts: [`${fsname}-OST0001`] }, /Its OSTs: none > .*OST0001/)
    await row('pools', (r) => r.Pool === 'flash' && r.OSTs === `${fsname}-OST0001`)
    await open('access')
    await change('New nodemap', '#nodemaps', { name: 'lab' }, /lab: none > exists/)
    await change('Set', '#nodemaps tr:has-text("lab")', { property: 'fileset', value: '/' + hostile }, /fileset: none > \/<img/)
    await pictures('access')
    await open('cluster')
    await change('Change', '[aria-label=Rebuild]', { rebuildDelaySec: '1d' }, /^Rebuild after: 10 min > 1 day$/)
    await change('Start or stop', '#protection', {}, /OST0001: \w+ > running/)
    await see('#protection', 'down for 24 h')
    await pictures('cluster')
  },

  async 'an OST is drained and removed, and its node revoked'() {
    await withRefusals(async () => assert.match(await review('Drain', ost(1)), /last OST of pool/))
    await press('Close')
    await withRefusals(async () => assert.match(await review('Remove', ost(0)), /is used by 1 files/))
    await press('Close')
    await change('Drain', ost(0), null, /active > drained/)
    await see(`${ost(0)} .status`, 'drained')
    await change('Deactivate', ost(0), null, /drained > deactivated/)
    await change('Remove', ost(0), null, /> removed/, /is removed|background/)
    await page.locator(ost(0)).waitFor({ state: 'detached' })
    await ask('stop', 'first')
    await open('access')
    await change('Revoke', '#nodes tr:has-text("first")', null, /first: valid > revoked/, /is revoked/)
    await row('nodes', (r) => r.Node === 'first' && r.State === 'revoked')
    await open('cluster')
  },

  async "a backup on the MDT's disk does not end the first steps"() {
    await withRefusals(async () => assert.match(await review('Back up now', '#protection', { dir: `${base}/mnt/b` }), /would be lost/))
    await press('Cancel')
    await change('Make a backup', '#steps', { dir: `${base}/backups` }, /none > now/, /Written to|background/)
    await open('')
    await see('.finding', "on the MDT's own disk")
    await open('cluster')
    await see('#steps', '2 of 3 done')
    await shell('test -s ../backups/*.backup')
  },

  async 'a quota is set by name, and a limit that is not touched stays'() {
    await open('quota')
    await withRefusals(async () => assert.match(await review('Set limits', '#ids', { id: 'root', 'inodes-hard': '5' }), /has no limits/))
    await press('Cancel')
    await change('Set limits', '#ids', { id: 'daemon', 'inodes-hard': '500' }, /Inodes, hard: none > 500/)
    assert.match(await review('Set limits', '#ids', { id: 'daemon', 'space-hard': '1.5T' }), /Space, hard: none > 1.5 TiB\n.*\nInodes, hard: 500 > 500/)
    await pictures('confirmation')
    await press('Confirm')
    await row('ids', (r) => r.Who.endsWith('(daemon)') && r.Hard === '1.50 TiB' && r['Hard inodes'] === '500')
  },

  async 'a removed tree is restored'() {
    await open('trash')
    await change('Settings', 'main', { enabled: '1' }, /off > on/)
    await see('h1', 'The trash is empty.')
    await shell(`echo >junk; rm -rf junk '${hostile}'`)
    await press('List')
    await row('trash', (r) => r.Path === '/' + hostile && r.Kind === 'directory' && r.Owner === '0 (root)')
    await pictures('trash')
    await change('Purge', '#trash tr:has-text("junk")', null, /junk: in the trash > destroyed/, '1 entry')
    await change('Restore', '#trash tr:has-text("img")', {}, /in the trash > \/<img/, '3 entries')
    await shell(`cmp ../sample '${hostile}/sub/data'`)
    await see('h1', 'The trash is empty.')
  },

  async 'each change is an event with its user'() {
    await open('events?kind=change')
    await row('events', (r) => r['What happened'].includes('restored'))
    const events = await rows('events')
    for (const what of ['second has joined', 'pool flash', 'nodemaps', 'rebuild_delay', 'drain requested', 'first was revoked', 'backup', '(daemon)', 'restored']) {
      assert.match(events.find((r) => r['What happened'].includes(what))?.By ?? '', /admin at 127.0.0.1/, what)
    }
    await pictures('changes')
  },

  async 'snapshots are made, scheduled and destroyed'() {
    await open('snapshots')
    await see('h1', 'There are no snapshots.')
    await withRefusals(async () => assert.match(await review('Make a snapshot', 'main', { name: hostile }), /cannot name a snapshot/))
    await press('Cancel')
    await change('Make a snapshot', 'main', { name: 'monday' }, /Snapshot monday: none > the whole/)
    await row('snapshots', (r) => r.Name === 'monday')
    await shell(`cmp ../sample '.snapshots/monday/${hostile}/sub/data'`)
    await shell('touch later')
    await press('monday', '#snapshots')
    await row('entries', (r) => r.Name === `${hostile}/` && r.Owner === '0:0')
    assert.ok((await rows('entries')).every((r) => r.Name !== 'later'))
    await open('snapshots')
    await change('Schedule', 'main', { weekly: '4', monthly: '2' }, /off > weekly:4,monthly:2/)
    await row('snapshots', (r) => r.Class === 'monthly')
    await see('main', 'keeps 4 weekly, 2 monthly')
    await pictures('snapshots')
    await change('Schedule', 'main', { weekly: '', monthly: '0' }, /weekly:4,monthly:2 > off/)
    await change('Destroy', '#snapshots tr:has-text("monday")', null, /monday: exists > destroyed/)
    await see('h1', '2 snapshots hold')
    await open('events?kind=change')
    await row('events', (r) => r['What happened'].includes('monday was destroyed') && r.By.includes('admin at 127.0.0.1'))
  },

  async 'a dead OSS is one finding, and its OST is down'() {
    await ask('kill', 'second')
    await open('cluster')
    await see(`${ost(1)} .status`, 'down')
    await see('.finding.tone-bad .affected', `${fsname}-OST0001 is down`)
    await pictures('cluster-down')
  },
})
