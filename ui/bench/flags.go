package bench

import (
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/strakefs/strake/internal/base/units"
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

// Set takes 4096, and for a size 4k or 1.5GiB as well.
func (b boundedFlag[T]) Set(text string) error {
	v, err := strconv.ParseUint(text, 10, 63)
	if b.size {
		v, err = units.Size(text, 1)
	}
	if err != nil || v > uint64(b.most) || T(v) < b.least {
		return fmt.Errorf("not a %s from %s to %s", b.Type(), b.text(b.least), b.text(b.most))
	}
	*b.value = T(v)
	return nil
}

// scaledSize is a size that is kept and reported as a plain number of some unit.
type scaledSize[T int | int64] struct {
	value     *T
	unitBytes uint64
}

func scaledFlag[T int | int64](p *T, value T, unitBytes uint64) pflag.Value {
	*p = value
	return scaledSize[T]{p, unitBytes}
}

// Type is what help calls the value.
func (scaledSize[T]) Type() string { return "size" }

// String is what Set takes.
func (s scaledSize[T]) String() string { return fmt.Sprint(*s.value) }

// Set takes what an integer flag takes, or a size, which it rounds up.
func (s scaledSize[T]) Set(text string) error {
	if n, err := strconv.ParseInt(text, 0, 64); err == nil {
		*s.value = T(n)
		return nil
	}
	n, err := units.Size(text, s.unitBytes)
	if n > mostBytes {
		return fmt.Errorf("size %s is %w", text, units.ErrTooLarge)
	}
	*s.value = T((n + s.unitBytes - 1) / s.unitBytes)
	return err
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
	d, err := units.Duration(text, 0)
	if err != nil {
		d, err = units.Duration(text+"s", 0)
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
