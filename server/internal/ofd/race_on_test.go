//go:build race

package ofd

const raceOn = true
