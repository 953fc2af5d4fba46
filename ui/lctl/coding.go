package lctl

import (
	"fmt"
	"strings"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/redundancy"
	"github.com/strakefs/strake/ui/terminal"
)

// warnOfCode explains a default_ec that was taken, and that the failure domains cannot carry. Health does so too, so a failure to ask is no error.
func (s *session) warnOfCode(one setting) {
	code, err := layout.ParseCode(strings.TrimSpace(one.value))
	if err != nil || !stats.CanMatch(one.pattern, "lod.*.default_ec") {
		return
	}
	mgs, err := s.mgs()
	if err != nil {
		return
	}
	now, _, err := rebuildStatus(mgs.Path)
	if warning := now.CodeWarning(code.String(), code.Domains()); err == nil && warning != "" {
		s.say("warning: %s Add an OSS on another host or with another --failure-domain, or choose a narrower code.", warning)
	}
}

// printCoding prints the rows of rebuild_status that are about erasure coding, if that is in use.
func printCoding(c *redundancy.Coding, row func(key string, value any)) {
	if !c.InUse() {
		return
	}
	if c.Default != "" {
		row("default_ec", printable(c.Default))
	}
	row("coded_files", c.CodedFiles)
	row("space_saved", terminal.Bytes(int64(c.SavedBytes), 0))
	row("waiting_files", c.WaitingFiles)
	if c.Paused {
		row("coding", "paused: a client of release 0.2.0 or older is connected")
	}
	if c.Hurried {
		row("coding", "does not wait for ec_delay: space is short")
	}
	if c.HeldFiles > 0 {
		row("stay_mirrored", fmt.Sprintf("%d, of which a snapshot has older bytes", c.HeldFiles))
	}
	for _, u := range c.Unfit {
		if u.Pool != "" {
			u.Code += " in pool " + u.Pool
		}
		row("stay_mirrored", fmt.Sprintf("%d with %s, which needs %d failure domains and has %d", u.Files, printable(u.Code), u.Needs, u.Has))
	}
	for _, t := range c.Thaws {
		done := redundancy.Progress{BytesDone: t.BytesDone, BytesLeft: t.BytesLeft}.Share()
		row("thaw", fmt.Sprintf("%s %s, left: %s, waited: %s", printable(t.File), bar(done), terminal.Bytes(int64(t.BytesLeft), 0), seconds(t.Seconds)))
	}
	if c.MismatchFiles > 0 {
		row("mismatch_files", c.MismatchFiles)
	}
	for _, name := range c.Mismatches {
		row("mismatch", printable(name))
	}
}
