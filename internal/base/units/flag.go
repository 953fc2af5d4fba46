package units

import "time"

// DurationFlag is a pflag.Value that takes what Duration takes.
type DurationFlag time.Duration

// NewDurationFlag sets *p to its default, and returns the flag that changes it.
func NewDurationFlag(p *time.Duration, value time.Duration) *DurationFlag {
	*p = value
	return (*DurationFlag)(p)
}

// Set leaves it to the command to judge a negative duration, as pflag's own type does.
func (f *DurationFlag) Set(text string) error {
	d, err := time.ParseDuration(text)
	if err != nil {
		d, err = Duration(text, 0)
	}
	*f = DurationFlag(d)
	return err
}

// String implements pflag.Value.
func (f *DurationFlag) String() string { return time.Duration(*f).String() }

// Type implements pflag.Value.
func (*DurationFlag) Type() string { return "duration" }
