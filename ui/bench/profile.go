package bench

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/google/pprof/profile"

	"github.com/strakefs/strake/ui/param"
)

// answerOf is the text of the first parameter that ask finds in a process.
func answerOf(ctx context.Context, of *process, ask func(*param.Process) ([]param.Node, error)) (string, error) {
	p, err := paramsOf(ctx, of.cmd.Process.Pid)
	if err != nil {
		return "", err
	}
	defer p.Close()
	nodes, err := ask(p)
	if err != nil || len(nodes) == 0 {
		return "", fmt.Errorf("bench: ask %s: %w", of.name, errors.Join(err, errNoParam))
	}
	return nodes[0].Text, nodes[0].Err
}

// callStack is a sample of a profile: functions from the innermost one on, and how many ticks or allocations they had.
type callStack struct {
	functions []string
	count     int64
}

// profiled is the profile of a process, "cpu" or "allocs", while work runs. What was allocated before is taken off by negative counts.
func profiled(ctx context.Context, of *process, kind string, work func() error) (stacks []callStack, err error) {
	take := func(command string, sign int64) error {
		text, err := answerOf(ctx, of, func(p *param.Process) ([]param.Node, error) { return p.Set("process.profile", command) })
		if err != nil || command == "cpu" {
			return err
		}
		p, err := profile.Parse(base64.NewDecoder(base64.StdEncoding, strings.NewReader(text)))
		if err != nil {
			return fmt.Errorf("bench: profile of %s: %w", of.name, err)
		}
		for _, sample := range p.Sample {
			s := callStack{count: sign * sample.Value[0]}
			for _, at := range sample.Location {
				for _, line := range at.Line {
					s.functions = append(s.functions, line.Function.Name)
				}
			}
			if len(s.functions) > 0 {
				stacks = append(stacks, s)
			}
		}
		return nil
	}
	if err := take(kind, -1); err != nil {
		return nil, err
	}
	err = errors.Join(work(), take("stop", 1))
	return stacks, err
}

// countBelow adds up the stacks that pass through a function whose name contains one of the parts.
func countBelow(stacks []callStack, parts ...string) (sum float64) {
	for _, s := range stacks {
		all := strings.Join(s.functions, " ")
		if slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(all, part) }) {
			sum += float64(s.count)
		}
	}
	return sum
}

// placeOf is where the function whose name ends in suffix stands, from 1, when functions are sorted by their own time, and its percentage of all time.
// Among equals it comes first.
func placeOf(stacks []callStack, suffix string) (place, percent float64) {
	own := map[string]int64{}
	var its, total int64
	for _, s := range stacks {
		own[s.functions[0]] += s.count
		if total += s.count; strings.HasSuffix(s.functions[0], suffix) {
			its += s.count
		}
	}
	for _, count := range own {
		if count > its {
			place++
		}
	}
	return place + 1, 100 * float64(its) / float64(max(total, 1))
}
