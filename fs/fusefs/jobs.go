package fusefs

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/internal/procfs"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
)

const (
	// jobMax is the longest name that a job gets here, jobNameMax the longest jobid_name.
	jobMax     = 64
	jobNameMax = 128
	// jobAge is how long a process is taken to belong to the same job: schedulers set it before they start a program.
	jobAge = 10 * time.Second
	// jobsMax bounds the processes whose job is remembered.
	jobsMax = 8192
	// environMax is how much of a process's environment is searched.
	environMax = 256 << 10
)

// The values of jobid_var that are no environment variable.
const (
	jobsOff      = "disable"
	jobsByName   = "procname_uid"
	jobsOfNode   = "nodelocal"
	jobNameGiven = "%e.%u"
)

var variableRE = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]{0,127}$`)

// Jobs tells to which job a calling process belongs, by the parameters jobid_var and jobid_name, which are Lustre's. The mounts of a process
// share one. Its zero value knows none.
type Jobs struct {
	rule atomic.Pointer[jobRule] // nil: off

	mu   sync.Mutex
	name string              // jobid_name; guarded by mu
	m    map[uint32]jobEntry // by thread; guarded by mu

	reads jobReads
}

// jobRule is how jobs are named.
type jobRule struct {
	variable string // jobid_var
	name     string // jobid_name
	host     string
}

type jobEntry struct {
	job   []byte // never changed
	rule  *jobRule
	uid   uint32
	until time.Time
}

// Register enters jobid_var and jobid_name.
func (j *Jobs) Register(r *stats.Registry) {
	r.Param("jobid_var", "How requests name the job that they belong to: disable, procname_uid, nodelocal (jobid_name), or an environment variable such as SLURM_JOB_ID.",
		j.variable, func(text string) error {
			text = strings.TrimSpace(text)
			if !variableRE.MatchString(text) || text == "session" {
				return status.Errorf(status.Invalid, "jobid_var is disable, procname_uid, nodelocal or the name of an environment variable")
			}
			j.change(text, j.jobName())
			return nil
		})
	r.Param("jobid_name", "What nodelocal makes of a process: %e its name, %u and %g its user and group, %h the host, %H that without its domain, %p its number; other text stays.",
		j.jobName, func(text string) error {
			if text == "" || len(text) > jobNameMax || strings.ContainsFunc(text, func(r rune) bool { return r < ' ' }) {
				return status.Errorf(status.Invalid, "jobid_name has 1 to %d printable bytes", jobNameMax)
			}
			j.change(j.variable(), text)
			return nil
		})
}

func (j *Jobs) variable() string {
	if r := j.rule.Load(); r != nil {
		return r.variable
	}
	return jobsOff
}

func (j *Jobs) jobName() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.name == "" {
		return jobNameGiven
	}
	return j.name
}

func (j *Jobs) change(variable, name string) {
	j.mu.Lock()
	j.name = name
	j.mu.Unlock()
	if variable == jobsOff {
		j.rule.Store(nil)
		return
	}
	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	j.rule.Store(&jobRule{variable: variable, name: name, host: host})
}

// on reports whether requests name their job.
func (j *Jobs) on() bool { return j != nil && j.rule.Load() != nil }

// of is the job of a thread; nil for none, and for the kernel's own requests. The result is shared: not to be changed.
func (j *Jobs) of(proc *procfs.FS, tid, uid, gid uint32) []byte {
	if j == nil || tid == 0 {
		return nil
	}
	rule := j.rule.Load()
	if rule == nil {
		return nil
	}
	now := time.Now()
	j.mu.Lock()
	e, ok := j.m[tid]
	j.mu.Unlock()
	if ok && e.rule == rule && e.uid == uid && now.Before(e.until) {
		return e.job
	}
	e = jobEntry{job: rule.read(proc, tid, uid, gid), rule: rule, uid: uid, until: now.Add(jobAge)}
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.m == nil || len(j.m) >= jobsMax {
		j.m = make(map[uint32]jobEntry)
	}
	j.m[tid] = e
	return e.job
}

// read names the job of a process. One without the variable has none.
func (r *jobRule) read(proc *procfs.FS, tid, uid, gid uint32) []byte {
	switch r.variable {
	case jobsByName:
		return r.format(jobNameGiven, proc, tid, uid, gid)
	case jobsOfNode:
		return r.format(r.name, proc, tid, uid, gid)
	}
	fd, err := proc.Open(strconv.FormatUint(uint64(tid), 10) + "/environ")
	if err != nil {
		return nil
	}
	f := os.NewFile(uintptr(fd), "environ")
	defer f.Close()
	b := make([]byte, environMax)
	n, _ := io.ReadFull(f, b) // Most environments are shorter.
	for entry := range bytes.SplitSeq(b[:n], []byte{0}) {
		if value, ok := bytes.CutPrefix(entry, []byte(r.variable+"=")); ok {
			return bytes.Clone(value[:min(len(value), jobMax)])
		}
	}
	return nil
}

// format fills a name in.
func (r *jobRule) format(name string, proc *procfs.FS, tid, uid, gid uint32) []byte {
	var out []byte
	for i := 0; i < len(name); i++ {
		if name[i] != '%' || i+1 == len(name) {
			out = append(out, name[i])
			continue
		}
		i++
		switch name[i] {
		case 'e':
			comm, err := proc.Read(tid, "comm")
			if err != nil {
				comm = []byte("?")
			}
			out = append(out, bytes.TrimRight(comm, "\n")...)
		case 'u':
			out = fmt.Append(out, uid)
		case 'g':
			out = fmt.Append(out, gid)
		case 'h':
			out = append(out, r.host...)
		case 'H':
			short, _, _ := strings.Cut(r.host, ".")
			out = append(out, short...)
		case 'p':
			out = fmt.Append(out, tid)
		default:
			out = append(out, name[i])
		}
	}
	return out[:min(len(out), jobMax)]
}
