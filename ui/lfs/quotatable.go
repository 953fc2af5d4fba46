package lfs

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/virtual"
)

// Cells of a row.
const (
	cellName = iota
	cellSpace
	cellBlockSoft
	cellBlockHard
	cellBlockGrace
	cellFiles
	cellInodeSoft
	cellInodeHard
	cellInodeGrace
	quotaCells
)

// quotaRow is the text of a row.
type quotaRow [quotaCells]string

// quotaColumns are the heads of the columns, and the flags that choose them.
var quotaColumns = [quotaCells]struct {
	head  string
	flags []string
}{
	cellName:       {"Filesystem", []string{"filesystem", "mount-point"}},
	cellSpace:      {"kbytes", []string{"blocks", "busage", "space", "kbytes"}},
	cellBlockSoft:  {"bquota", []string{"block-softlimit", "bsoftlimit"}},
	cellBlockHard:  {"blimit", []string{"block-hardlimit", "bhardlimit"}},
	cellBlockGrace: {"bgrace", []string{"block-grace", "bgrace", "btime"}},
	cellFiles:      {"files", []string{"inodes", "iusage", "files"}},
	cellInodeSoft:  {"iquota", []string{"inode-softlimit", "isoftlimit"}},
	cellInodeHard:  {"ilimit", []string{"inode-hardlimit", "ihardlimit"}},
	cellInodeGrace: {"igrace", []string{"inode-grace", "igrace", "itime"}},
}

// shown are the columns to print: those asked for, or all.
func (f *quotaFlags) shown() [quotaCells]bool {
	if f.columns != [quotaCells]bool{} {
		return f.columns
	}
	var all [quotaCells]bool
	for i := range all {
		all[i] = true
	}
	return all
}

// quotaTable prints quota.
type quotaTable struct {
	s     *session
	f     *quotaFlags
	now   time.Time
	shown [quotaCells]bool
}

func (t *quotaTable) title(format string, args ...any) {
	if !t.f.quiet {
		t.s.printf(format, args...)
	}
}

// head prints the names of the columns, the first as given.
func (t *quotaTable) head(name string) {
	if t.f.quiet {
		return
	}
	r := quotaRow{cellName: name}
	for i, c := range quotaColumns[1:] {
		r[i+1] = c.head
	}
	if t.f.human {
		r[cellSpace] = "used"
	}
	t.row(r)
}

// row prints the columns that are shown: the first one 16 wide, the others 7, and wider where a figure is.
func (t *quotaTable) row(r quotaRow) {
	var b strings.Builder
	for i, text := range r {
		if !t.shown[i] {
			continue
		}
		if b.Len() > 0 {
			b.WriteString(t.f.delimiter)
		}
		width := 7
		if i == cellName {
			width = 16
		}
		fmt.Fprintf(&b, "%*s", width, text)
	}
	t.s.printf("%s\n", b.String())
}

// usage prints what an id uses and may use.
func (t *quotaTable) usage(name string, r *virtual.QuotaReport) {
	l := &r.Limits
	overSpace, spaceGrace := t.over(r.Bytes, l.BlockSoft, l.BlockHard, l.BlockGrace)
	overFiles, filesGrace := t.over(r.Inodes, l.InodeSoft, l.InodeHard, l.InodeGrace)
	t.row(quotaRow{
		name, marked(t.space(r.Bytes), r.Missing, overSpace), t.space(l.BlockSoft), t.space(l.BlockHard), spaceGrace,
		marked(count(r.Inodes), r.Missing, overFiles), count(l.InodeSoft), count(l.InodeHard), filesGrace,
	})
}

// target prints what an id uses at a target, and what the target was granted of its limit. An OST has no inodes.
func (t *quotaTable) target(v *virtual.QuotaTarget) {
	name := uuid(v.Name)
	if v.Missing {
		name += "[inact]"
	}
	r := quotaRow{
		name, marked(t.space(v.Bytes), v.Missing, v.GrantedBytes != 0 && v.Bytes > v.GrantedBytes), "-", t.space(v.GrantedBytes), "-", "-", "-", "-", "-",
	}
	if !strings.Contains(v.Name, "-"+virtual.KindOST) {
		r[cellFiles] = marked(count(v.Inodes), v.Missing, v.GrantedInodes != 0 && v.Inodes > v.GrantedInodes)
		r[cellInodeHard] = count(v.GrantedInodes)
	}
	t.row(r)
}

// over says whether usage is over a limit, and what is left of the grace time; "-" while the soft limit is kept.
func (t *quotaTable) over(used, soft, hard uint64, graceEnd int64) (bool, string) {
	hit := hard != 0 && used >= hard
	if soft == 0 || used <= soft || graceEnd == 0 {
		return hit || soft != 0 && used > soft, "-"
	}
	if left := graceEnd - t.now.Unix(); left > 0 {
		return true, graceText(uint64(left))
	}
	return true, "expired"
}

// marked puts the marks on a figure: [ ] when it may be too low or too high, * when it is over a limit.
func marked(figure string, missing, over bool) string {
	if missing {
		figure = "[" + figure + "]"
	}
	if over {
		figure += "*"
	}
	return figure
}

// space is a size in KiB, rounded up, or with a suffix.
func (t *quotaTable) space(bytes uint64) string {
	if t.f.human {
		return human(bytes, 1024)
	}
	return count(bytes/1024 + min(bytes%1024, 1))
}

func count(n uint64) string { return strconv.FormatUint(n, 10) }
