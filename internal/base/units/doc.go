// Package units reads sizes and durations as people type them, in flags, in files and on the dashboard.
//
// Invariant: a quantity above zero is never read as zero, which means "no limit" to most callers. Fractions are rounded up.
package units
