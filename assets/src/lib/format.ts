// Figures in words. Every function returns text whose length changes as little as possible
// with the value, so that nothing on the page moves when a figure does.

const binary = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB', 'EiB']
const decimal = ['', ' k', ' M', ' G', ' T', ' P']
const grouped = new Intl.NumberFormat('en')

/** Three significant digits: 1.23, 12.3, 123. */
function three(v: number): string {
  const a = Math.abs(v)
  return v.toFixed(a >= 99.95 || a === 0 ? 0 : a >= 9.995 ? 1 : 2)
}

function bytesParts(v: number): [string, string] {
  let i = 0
  while (Math.abs(v) >= 999.5 && i < binary.length - 1) {
    v /= 1024
    i++
  }
  return [i === 0 ? v.toFixed(0) : three(v), binary[i]!]
}

export const bytes = (v: number): string => bytesParts(v).join(' ')

export const rate = (v: number): string => bytes(v) + '/s'

/** A whole number, grouped while it is short: 1,204 then 3.21 M. */
export function count(v: number): string {
  if (Math.abs(v) < 100_000) return grouped.format(Math.round(v))
  let i = 0
  while (Math.abs(v) >= 999.5 && i < decimal.length - 1) {
    v /= 1000
    i++
  }
  return three(v) + decimal[i]!
}

/** How full, as df counts it: what is reserved is neither used nor left. */
export function fullness(space: { totalBytes: number; freeBytes: number; availBytes: number }): number {
  const used = space.totalBytes - space.freeBytes
  return used === 0 ? 0 : used / (used + space.availBytes)
}

export function perSecond(v: number): string {
  return (v < 99.95 && v !== Math.round(v) ? v.toFixed(1) : count(v)) + ' /s'
}

export function percent(share: number): string {
  const p = share * 100
  if (p === 0) return '0 %'
  if (p > 0 && p < 0.1) return '< 0.1 %'
  if (p < 100 && p > 99.9) return '> 99.9 %'
  return p.toFixed(p < 10 ? 1 : 0) + ' %'
}

/** "34 s", "12 min", "3 h", "5 days". */
export function age(ms: number): string {
  const s = Math.max(0, Math.round(ms / 1000))
  if (s < 120) return `${s} s`
  if (s < 7200) return `${Math.floor(s / 60)} min`
  if (s < 172_800) return `${Math.floor(s / 3600)} h`
  return `${Math.floor(s / 86_400)} days`
}

export function nanoseconds(ns: number): string {
  if (ns < 1000) return `${Math.round(ns)} ns`
  if (ns < 1e6) return `${three(ns / 1e3)} µs`
  if (ns < 1e9) return `${three(ns / 1e6)} ms`
  return `${three(ns / 1e9)} s`
}

const two = (n: number): string => String(n).padStart(2, '0')

export function clock(ms: number): string {
  const d = new Date(ms)
  return `${two(d.getHours())}:${two(d.getMinutes())}:${two(d.getSeconds())}`
}

export function plural(n: number, one: string, many = one + 's'): string {
  return `${count(n)} ${n === 1 ? one : many}`
}

/** "2026-03-01 14:05:09", in the reader's time zone. */
export function moment(ms: number): string {
  const d = new Date(ms)
  return `${d.getFullYear()}-${two(d.getMonth() + 1)}-${two(d.getDate())} ${clock(ms)}`
}

export const permille = (v: number): string => percent(v / 1000)
export const milli = (v: number): string => (v / 1000).toFixed(2)

/** The sum of a figure over those that measure it; undefined when none does. */
export function sum<T>(all: T[], figure: (of: T) => number | undefined): number | undefined {
  const known = all.map(figure).filter((v) => v !== undefined)
  return known.length > 0 ? known.reduce((a, b) => a + b) : undefined
}

/** The share of hits; undefined before the first search. */
export const hitShare = (hits?: number, misses?: number): number | undefined =>
  hits !== undefined && misses !== undefined && hits + misses > 0 ? hits / (hits + misses) : undefined

export const duration = (sec: number): string => age(sec * 1000)
export const seconds = (v: number): string => `${v.toFixed(v < 10 ? 1 : 0)} s`
export const milliseconds = (ms: number): string => (ms < 1000 ? `${ms} ms` : age(ms))

/** The unit of the number that each function takes. CSV has those numbers, so its headings name the unit. */
export const units = new Map<(v: number) => string, string>([
  [bytes, 'bytes'], [rate, 'bytes/s'], [perSecond, '1/s'], [percent, 'fraction'], [permille, 'per mille'], [milli, 'thousandths'],
  [age, 'ms'], [milliseconds, 'ms'], [nanoseconds, 'ns'], [duration, 's'], [seconds, 's'],
])

/** Writes a number for a field, without rounding. The factors are by suffix, the largest first. */
const exact = (factors: Record<string, number>) => (n: number): string => {
  const [suffix, factor] = Object.entries(factors).find(([, factor]) => n % factor === 0)!
  return n === 0 ? '0' : `${n / factor}${suffix}`
}
export const exactBytes = exact({ P: 2 ** 50, T: 2 ** 40, G: 2 ** 30, M: 2 ** 20, K: 2 ** 10, B: 1 })
export const exactSeconds = exact({ w: 604_800, d: 86_400, h: 3600, m: 60, s: 1 })
