package lfs

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/internal/base/phrase"
)

// aroundFaultsFrom is how many bytes read around page faults are worth a sentence.
const aroundFaultsFrom = 4 << 20

// bypassWords say why handles bypass the page cache.
var bypassWords = map[virtual.Bypass]string{
	virtual.BypassDirect:    "opened with O_DIRECT, so each call goes to the servers",
	virtual.BypassAppend:    "opened with O_APPEND",
	virtual.BypassGrowing:   "opened while another client was writing; the client's own cache serves them",
	virtual.BypassWriters:   "opened for writing beside another client's writer; the client's own cache serves them",
	virtual.BypassUnseen:    "opened by a process that the client cannot see in /proc; the client's own cache serves them",
	virtual.BypassStream:    "writing a stream, which is faster that way",
	virtual.BypassInherited: "opened before the client was restarted; the client's own cache serves them",
}

// explanation is what lfs why knows of one path, and a line of its JSON.
type explanation struct {
	Path string `json:"path"`
	virtual.Caching
	// KernelReadAhead is the kernel's window in bytes, 0 where /sys does not show it.
	KernelReadAhead int64 `json:"kernel_read_ahead,omitempty"`
}

func newWhy() *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use:   "why [--json] PATH...",
		Short: "say how this mount caches a file or directory, and who prevents more",
		Long: `why says what this mount caches of each file or directory, how the file is open here, and which other
clients have it open for writing. Run it on the host of a slow job, while the job runs. It follows
symbolic links, and needs the right to read the path.`,
		Example: "  lfs why /mnt/strake/data/train.h5",
	}
	c.Flags().BoolVar(&asJSON, "json", false, "one JSON object for each path, on a line of its own")
	c.RunE = run(1, -1, func(s *session, args []string) error {
		s.each(args, func(path string) error {
			e, err := explain(path)
			if err != nil {
				return err
			}
			if asJSON {
				return json.NewEncoder(s.out).Encode(e)
			}
			s.printf("%s\n", safe(path))
			for _, sentence := range e.sentences() {
				s.printf("  %s\n", sentence)
			}
			return nil
		})
		return nil
	})
	return c
}

func explain(path string) (*explanation, error) {
	var st unix.Stat_t
	if err := again(func() error { return unix.Stat(path, &st) }); err != nil {
		return nil, err
	}
	if kind := st.Mode & unix.S_IFMT; kind != unix.S_IFREG && kind != unix.S_IFDIR {
		return nil, errors.New("is neither a regular file nor a directory")
	}
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, err
	}
	e := &explanation{Path: path, KernelReadAhead: kernelReadAhead(st.Dev)}
	err = getJSON(target, virtual.Why, &e.Caching)
	if errors.Is(err, errNoValue) {
		return nil, errors.New("this mount's client is too old to tell: upgrade it")
	}
	return e, err
}

func kernelReadAhead(device uint64) int64 {
	text, err := os.ReadFile(fmt.Sprintf("/sys/class/bdi/%d:%d/read_ahead_kb", unix.Major(device), unix.Minor(device)))
	if err != nil {
		return 0
	}
	kib, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 32) // 0 for any other text
	return kib << 10
}

func (e *explanation) sentences() []string {
	switch {
	case e.Deferred:
		return []string{"This mount has made it, and no other client has looked at it since. All calls are served from memory."}
	case e.Directory:
		return e.ofDirectory()
	}
	return slices.Concat(e.ofWriters(), e.ofHandles(), e.ofReadAhead())
}

func (e *explanation) ofDirectory() []string {
	if e.Attributes {
		return []string{fmt.Sprintf("Its attributes, its listing and the names that it lacks (%d so far) "+
			"are cached until another client changes it.", e.AbsentNames)}
	}
	return []string{
		"Another client is changing it, or has just done so. Until that ends, its times, its listing and absent names are asked of the MDS.",
		"Paths through it and the names that it has stay cached. To cache all, give each host's output a directory of its own.",
	}
}

func (e *explanation) ofWriters() (sentences []string) {
	var active, idle []string
	for _, w := range e.Writers {
		if w.Active {
			active = append(active, safe(w.Client))
		} else {
			idle = append(idle, safe(w.Client))
		}
	}
	switch {
	case e.WritersUnknown:
		sentences = append(sentences, "Another client may have it open for writing. The MDS is too old to say which, or to let readers cache it meanwhile.")
	case len(active) > 0:
		sentences = append(sentences, "It is being written by "+strings.Join(active, ", ")+".",
			"Until the writing pauses for a second, its size is asked of the servers, and a new reader bypasses the page cache.")
	case !e.Attributes:
		sentences = append(sentences, "A new reader gets the page cache. "+
			"Its attributes are asked of the MDS for now, since another client has just changed them.")
	default:
		sentences = append(sentences, "Its attributes are cached, and a new reader gets the page cache.")
	}
	if len(idle) > 0 {
		sentences = append(sentences, "It is open for writing, but idle, on "+strings.Join(idle, ", ")+". That costs readers nothing.")
	}
	if more := e.WriterCount - len(e.Writers); more > 0 {
		sentences = append(sentences, fmt.Sprintf("Further clients that have it open for writing: %d.", more))
	}
	if e.WriterCount > 0 {
		sentences = append(sentences, "A new handle for writing bypasses the page cache. Open the file read-only if the job only reads.")
	}
	return sentences
}

func (e *explanation) ofHandles() []string {
	if e.Handles == 0 {
		return []string{"It is not open on this mount."}
	}
	paged := e.Handles
	var reasons []string
	for _, reason := range slices.Sorted(maps.Keys(e.Uncached)) {
		paged -= e.Uncached[reason]
		reasons = append(reasons, fmt.Sprintf("Bypassing it: %d, %s.", e.Uncached[reason], cmp.Or(bypassWords[reason], safe(string(reason)))))
	}
	sentences := append([]string{fmt.Sprintf("Handles on this mount: %d. Using the page cache: %d.", e.Handles, paged)}, reasons...)
	if e.ExclusivePages {
		sentences = append(sentences, "Each page is cached on one host at a time, since several hosts could store into mappings of the file.")
	}
	return sentences
}

func (e *explanation) ofReadAhead() []string {
	sentence := "Streams are read ahead by up to " + phrase.Bytes(max(e.ReadAhead, e.KernelReadAhead)) + "."
	if e.KernelReadAhead > 0 {
		sentence += " A page fault in a mapping reads " + phrase.Bytes(e.KernelReadAhead) + "."
	}
	if e.AroundFaults < aroundFaultsFrom {
		return []string{sentence}
	}
	return []string{sentence, "Page faults at scattered places have fetched " + phrase.Bytes(int64(e.AroundFaults)) +
		" besides their own pages. madvise(MADV_RANDOM) or the mount option max_read_ahead_kb avoids that."}
}
