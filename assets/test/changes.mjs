// How the browser tests make a change through its dialog.

import { strict as assert } from 'node:assert'
import { page, press, rows, see } from './browser.mjs'

/** Opens a change, fills its fields in, and returns the lines of its confirmation as "what: old > new". */
export async function review(button, within, fields) {
  const label = `button:text-is(${JSON.stringify(button)})`
  await page.locator(`${within} ${label}`).first().waitFor({ state: 'attached' })
  const menu = page.locator(`${within} .menu:has(${label}) summary`)
  if (await menu.count()) await menu.first().click()
  await press(button, within)
  if (fields) {
    await page.locator('dialog .fields').evaluate((box, values) => {
      for (const input of box.querySelectorAll('input, select')) {
        if (input.type === 'checkbox') input.checked = values[input.name].includes(input.value)
        else if (input.name in values) input.value = values[input.name]
      }
      box.closest('form').requestSubmit()
    }, fields)
  }
  await see('#differences, dialog .problem, dialog .plan')
  assert.equal(await page.locator('dialog img').count(), 0)
  return (await rows('differences')).map((r) => `${r.What}: ${r.Now} > ${r.Afterwards}`).join('\n') || page.innerText('dialog :is(.problem, .plan)')
}

export async function change(button, within, fields, differences, result) {
  assert.match(await review(button, within, fields), differences)
  await press('Confirm')
  if (result) {
    await see('dialog :is(pre, .problem)', result)
    await page.keyboard.press('Escape')
  }
  await page.locator('dialog').waitFor({ state: 'hidden' })
}
