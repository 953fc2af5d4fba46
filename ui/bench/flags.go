package bench

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Limits of flags.
const (
	mostTasks    = 1024    // each is a thread
	mostItems    = 1 << 40 // times mostTasks or mostFolders it is an int64
	mostFolders  = 1 << 20 // of a tree, whose paths are in memory
	mostTransfer = 1 << 30 // bytes; each task has a buffer
	mostBytes    = 1 << 50
)

// sizeSuffixes are each 1024 times the one before.
const sizeSuffixes = "kmgtp"

// boundedFlag is a number between limits: a count, or a size that may have a suffix.
type boundedFlag[T int | int64] struct {
	value       *T
	least, most T
	size        bool
}

func countFlag(p *int, value, least, most int) pflag.Value {
	*p = value
	return boundedFlag[int]{p, least, most, false}
}

func sizeFlag[T int | int64](p *T, value, least, most T) pflag.Value {
	*p = value
	return boundedFlag[T]{p, least, most, true}
}

// Type is what help calls the value.
func (b boundedFlag[T]) Type() string {
	if b.size {
		return "size"
	}
	return "number"
}

// String is what Set takes.
func (b boundedFlag[T]) String() string { return b.text(*b.value) }

func (b boundedFlag[T]) text(v T) string {
	suffix := ""
	for i := 0; b.size && v > 0 && v%1024 == 0 && i < len(sizeSuffixes); i++ {
		v, suffix = v/1024, sizeSuffixes[i:i+1]
	}
	return fmt.Sprintf("%d%s", v, suffix)
}

// Set takes 4096, and for a size 4k or 4KiB as well.
func (b boundedFlag[T]) Set(text string) error {
	shift, short := 0, strings.TrimSuffix(strings.ToLower(text), "ib")
	for i, suffix := range sizeSuffixes {
		if digits, ok := strings.CutSuffix(short, string(suffix)); ok && b.size {
			text, shift = digits, 10*(i+1)
		}
	}
	v, err := strconv.ParseUint(text, 10, 63)
	if err != nil || T(v) > b.most>>shift || T(v)<<shift < b.least {
		return fmt.Errorf("not a %s from %s to %s", b.Type(), b.text(b.least), b.text(b.most))
	}
	*b.value = T(v) << shift
	return nil
}

// secondsFlag is a duration above 0, where a bare number is seconds, as createmany and fio have it.
type secondsFlag time.Duration

// Type is what help calls the value.
func (*secondsFlag) Type() string { return "duration" }

// String is what Set takes.
func (s *secondsFlag) String() string {
	if *s == 0 {
		return "0" // Help names no such default.
	}
	return time.Duration(*s).String()
}

// Set takes 90, 90s or 1m30s.
func (s *secondsFlag) Set(text string) error {
	d, err := time.ParseDuration(text)
	if err != nil {
		d, err = time.ParseDuration(text + "s")
	}
	if err != nil || d <= 0 {
		return fmt.Errorf("%q is not a time above 0, such as 10s or 2m", text)
	}
	*s = secondsFlag(d)
	return nil
}

// flagValues are those of a command's own flags that bear on its figures, by name.
func flagValues(cmd *cobra.Command) map[string]string {
	values := map[string]string{}
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) { values[f.Name] = f.Value.String() })
	delete(values, "help")
	delete(values, "json")
	return values
}
