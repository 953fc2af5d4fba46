// What the browser tests share. Package ui/browsertest starts them and describes how they talk to the Go test.

import { strict as assert } from 'node:assert'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { chromium } from 'playwright-core'

export const settings = JSON.parse(process.env.STRAKE_BROWSER)
export const desktop = { width: 1280, height: 800 }
const phone = { width: 390, height: 844 }
/** Only a failing test waits so long. */
const patienceMs = 60_000

const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ['--disable-gpu', '--disable-quic'] })
const answers = createInterface({ input: process.stdin })[Symbol.asyncIterator]()
const errors = []
let refusalsExpected = false

/** Has the Go test do something, and returns its answer. */
export async function ask(...words) {
  console.log(JSON.stringify(words))
  return JSON.parse((await answers.next()).value)
}

/** A window of its own, in which every console error, alert and request to another host fails the test. */
export async function newPage() {
  const p = await browser.newPage({ viewport: desktop, ignoreHTTPSErrors: true })
  p.setDefaultTimeout(patienceMs)
  p.on('console', (m) => m.type() === 'error' && !(refusalsExpected && m.text().startsWith('Failed to load resource')) && errors.push(m.text()))
  p.on('pageerror', (e) => errors.push(e.stack))
  p.on('dialog', (d) => (errors.push(`alert: ${d.message()}`), d.dismiss()))
  const ours = Object.values(settings).flat().filter((v) => /^https?:/.test(v))
  p.on('request', (r) => /^(data|blob):/.test(r.url()) || ours.some((url) => r.url().startsWith(url)) || errors.push(`request to ${r.url()}`))
  return p
}

export const page = await newPage()

/** Runs steps in which the server refuses requests or is away; the browser logs each as an error. */
export async function withRefusals(steps) {
  refusalsExpected = true
  await steps()
  refusalsExpected = false
}

/** Waits until check returns something true, and returns that. */
export async function until(what, check) {
  for (const end = Date.now() + patienceMs; Date.now() < end; await sleep(150)) {
    const found = await check()
    if (found) return found
  }
  assert.fail(`not seen: ${what}`)
}

export const see = (selector, hasText) => page.locator(selector, { hasText }).first().waitFor({ state: 'attached' })
export const press = (name, within = 'body') => page.locator(`${within} :is(button, a):text-is(${JSON.stringify(name)})`).first().click()

export async function open(route, url = settings.url) {
  await page.goto(`${url}#/${route}`)
  await page.locator(`.nav [aria-current][href="#/${route.split('?')[0]}"]`).waitFor()
  await see('main :is(h1, h2)')
}

/** The rows of a table as objects by heading: the text shown, or the exact value that the tooltip has. */
export const rows = (id, what = 'textContent') =>
  page.evaluate(([id, what]) => {
    const names = [...document.querySelectorAll(`#${id} thead th`)].map((th) => th.textContent)
    return [...document.querySelectorAll(`#${id} tbody tr`)].map((tr) => Object.fromEntries([...tr.cells].map((c, i) => [names[i], c[what]])))
  }, [id, what])

export const row = (id, fits) => until(`a row in #${id} with ${fits}`, async () => (await rows(id)).find(fits))
export const headline = (name) => page.locator(`.cell:has(dt:text-is("${name}")) .figure`).textContent()
/** Screenshots check nothing and cost processor time, so only that of a failure is taken unasked. */
const shotsWanted = Boolean(process.env.STRAKE_SOAK || process.env.STRAKE_TEST_SCREENSHOTS)
export const shot = async (name) => (shotsWanted || name === 'failed') && page.screenshot({ path: `../bin/screenshots/${name}.png`, fullPage: true })

/** Keeps pictures in both themes and of a phone, where the page must not scroll sideways. No name has become an element. */
export async function pictures(name) {
  assert.equal(await page.locator('#app :is(img, script)').count(), 0)
  await page.evaluate(() => scrollTo(0, 0))
  assert.deepEqual(await page.$$eval('html, .nav, .scroll', (all) => all.filter((e) => e.scrollWidth > e.clientWidth + 1).map((e) => e.ariaLabel)), [], 'too wide')
  await shot(`${name}-light`)
  await page.emulateMedia({ colorScheme: 'dark' })
  await page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))))
  await shot(`${name}-dark`)
  await page.emulateMedia({ colorScheme: 'light' })
  await page.setViewportSize(phone)
  await until(`${name} fits a phone`, () => page.evaluate(() => document.documentElement.scrollWidth <= innerWidth))
  await until(`the tab of ${name} is in view`, () => page.$$eval('.nav [aria-current]', (tabs) => tabs.map((e) => e.getBoundingClientRect()).every((r) => r.left >= 0 && r.right <= innerWidth)))
  await shot(`${name}-phone`)
  await page.setViewportSize(desktop)
}

export async function logIn(secret = settings.token) {
  await page.getByLabel('Password or token').fill(secret)
  await page.keyboard.press('Enter')
}

/** Runs named steps in order and ends the process. */
export async function run(steps) {
  for (const [name, step] of Object.entries(steps)) {
    const began = Date.now()
    try {
      await step()
      assert.deepEqual(errors, [])
      console.error(`ok: ${name} (${Date.now() - began} ms)`)
    } catch (e) {
      console.error(`FAILED: ${name}`, e, errors, (await page.innerText('body')).slice(0, 3000))
      await shot('failed')
      process.exitCode = 1
      break
    }
  }
  await browser.close()
  process.exit()
}
