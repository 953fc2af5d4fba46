package mdt

import (
	"cmp"
	"fmt"
	"math/bits"
	"strings"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// noteQuota makes an event of a QUOTACTL that has succeeded, if it was a change.
func (g *guard) noteQuota(uid uint32, m *wirepb.QuotactlRequest) {
	var whose string
	switch m.Cmd {
	case quotaSet, quotaForget:
		whose = fmt.Sprint(m.Id)
	case quotaSetGrace:
		whose = "ids"
	case quotaSetDefault:
		whose = "default"
	default:
		return
	}
	l := cmp.Or(m.Limits, &wirepb.QuotaLimits{})
	values := [...]any{sizeText(l.BlockSoft), sizeText(l.BlockHard), l.InodeSoft, l.InodeHard, l.BlockGrace, l.InodeGrace}
	var parts []string
	for bit, format := range [...]string{"soft %s", "hard %s", "soft %d inodes", "hard %d inodes", "space grace %d s", "inode grace %d s"} {
		if m.Valid&(1<<bit) != 0 {
			parts = append(parts, fmt.Sprintf(format, values[bit]))
		}
	}
	title := "was set to " + strings.Join(parts, ", ")
	if m.Cmd == quotaForget {
		title = "was reset to the default"
	}
	kind := [...]string{"", "usr", "grp", "prj"}[m.Kind&3]
	g.h.registry.Note(stats.Event{Kind: stats.EventChange, Subject: "quota of " + kind + " " + whose, Title: title, By: g.author(uid)})
}

// sizeText has up to five digits and a unit: "1.5 TiB".
func sizeText(bytes uint64) string {
	power := (bits.Len64(bytes) - 1) / 10
	if power == 0 {
		return fmt.Sprint(bytes, " bytes")
	}
	return fmt.Sprintf("%.5g %ciB", float64(bytes)/float64(uint64(1)<<(10*power)), "KMGTPE"[power-1])
}

// author names the user and the node of a request, for an event.
func (g *guard) author(uid uint32) string {
	if uid == 0 {
		return "root on " + g.x.Peer
	}
	return fmt.Sprintf("uid %d on %s", uid, g.x.Peer)
}
