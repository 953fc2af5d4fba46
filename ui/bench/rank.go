package bench

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/ui/bench/load"
)

// task is what one rank does. It crosses to the rank's process as JSON.
type task struct {
	// Folder, when not empty, is where Count files of Size bytes are created, named after Index. Otherwise File, which is
	// made where it is missing, gets Count records of Size bytes, of which record i starts at (i*Stride+Index)*Size, and
	// then an fsync.
	Folder string `json:"folder,omitempty"`
	File   string `json:"file,omitempty"`
	Count  int    `json:"count"`
	Size   int    `json:"size"`
	Index  int    `json:"index"`
	Stride int    `json:"stride,omitempty"`
}

// The lines between a bench and its ranks.
const (
	lineReady = "ready" // the rank is about to make its first call
	lineGo    = "go"
	lineDone  = "done" // the rank has closed everything
)

// ErrRank is wrapped when a bench and a rank's process do not understand each other.
var ErrRank = errors.New("unexpected line")

// newRank is the command that a rank's process runs: it prints "ready", waits for "go" on its standard input, does what
// its task says, and prints "done".
func newRank() *cobra.Command {
	return &cobra.Command{
		Use:    "rank TASK",
		Short:  "One process of bench hard",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var t task
			if err := json.Unmarshal([]byte(args[0]), &t); err != nil {
				return fmt.Errorf("bench: task of a rank: %w", err)
			}
			return t.run(cmd.Context(), cmd.InOrStdin(), cmd.OutOrStdout())
		},
	}
}

// valid says whether a task is one that run can do.
func (t task) valid() error {
	const most = 1 << 30 // bytes of a record, records, ranks: their product stays below 2^63 by the check below
	switch {
	case (t.Folder == "") == (t.File == ""):
		return fmt.Errorf("bench: a rank's task has a folder or a file (got %+v)", t)
	case t.Count < 1 || t.Count > most || t.Size < 0 || t.Size > most || t.Index < 0:
		return fmt.Errorf("bench: a rank's task is out of range: %+v", t)
	case t.File != "" && (t.Size < recordHeader || t.Stride <= t.Index || t.Stride > most || int64(t.Count)*int64(t.Size) > math.MaxInt64/int64(t.Stride)):
		return fmt.Errorf("bench: a rank's records are out of range: %+v", t)
	}
	return nil
}

func (t task) run(ctx context.Context, in io.Reader, out io.Writer) error {
	if err := t.valid(); err != nil {
		return err
	}
	fmt.Fprintln(out, lineReady)
	if err := expectLine(bufio.NewReader(in), lineGo); err != nil {
		return err
	}
	var err error
	if t.Folder != "" {
		_, err = load.Files{Dir: t.Folder, Prefix: fmt.Sprintf("r%02d-", t.Index), Count: t.Count, Size: t.Size}.Run(ctx, load.Create)
	} else {
		_, err = t.records(t.File, t.Stride).WritePart(ctx, t.Index, 1)
	}
	if err == nil {
		_, err = fmt.Fprintln(out, lineDone)
	}
	return err
}

// recordHeader is the bytes that tell a record from all others.
const recordHeader = 8

// records are those of so many ranks with this task's sizes, interleaved in one file.
func (t task) records(path string, ranks int) load.Stream {
	s := load.OneFile(path, int64(t.Size), int64(t.Size))
	s.Tasks, s.Segments, s.Fsync = ranks, t.Count, true
	return s
}

// checkRecords says whether a file holds count records of each of ranks, interleaved, with nothing before or behind.
func checkRecords(ctx context.Context, path string, ranks int, t task) error {
	_, err := t.records(path, ranks).Verify(ctx)
	return err
}

// rankProcess is a rank as the bench sees it.
type rankProcess struct {
	cmd    *exec.Cmd
	in     io.WriteCloser
	out    *bufio.Reader
	stderr *strings.Builder
}

// expectLine reads one line and compares it.
func expectLine(in *bufio.Reader, want string) error {
	line, err := in.ReadString('\n')
	if strings.TrimSpace(line) == want {
		return nil
	}
	if err == nil {
		err = ErrRank
	}
	return fmt.Errorf("bench: %q instead of %q between the bench and a rank: %w", line, want, err)
}

func startRank(ctx context.Context, binary string, t task) (*rankProcess, error) {
	text, err := json.Marshal(t)
	if err != nil {
		return nil, err
	}
	p := &rankProcess{cmd: exec.CommandContext(ctx, binary, "bench", "rank", string(text)), stderr: &strings.Builder{}}
	p.cmd.Stderr = p.stderr
	out, err := p.cmd.StdoutPipe()
	if err == nil {
		p.in, err = p.cmd.StdinPipe()
	}
	if err == nil {
		err = p.cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("bench: start a rank: %w", err)
	}
	p.out = bufio.NewReader(out)
	return p, nil
}

// runRanks starts a process for each task, lets them go together when all are ready, and returns the time from there
// until the last is done. It blocks until all have left.
func runRanks(ctx context.Context, tasks []task) (elapsed time.Duration, err error) {
	binary, err := os.Executable()
	if err != nil {
		return 0, fmt.Errorf("bench: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var list []*rankProcess
	defer func() {
		if err != nil {
			cancel() // the others wait for a go that does not come
		}
		for _, p := range list {
			_ = p.in.Close()
			if left := p.cmd.Wait(); left != nil {
				err = errors.Join(err, fmt.Errorf("bench: a rank: %w: %s", left, strings.TrimSpace(p.stderr.String())))
			}
		}
	}()
	for _, t := range tasks {
		p, err := startRank(ctx, binary, t)
		if err != nil {
			return 0, err
		}
		list = append(list, p)
	}
	for _, p := range list {
		if err := expectLine(p.out, lineReady); err != nil {
			return 0, err
		}
	}
	began := time.Now()
	for _, p := range list {
		if _, err := fmt.Fprintln(p.in, lineGo); err != nil {
			return 0, fmt.Errorf("bench: let a rank go: %w", err)
		}
	}
	for _, p := range list {
		if err := expectLine(p.out, lineDone); err != nil {
			return 0, err
		}
	}
	return time.Since(began), nil
}
