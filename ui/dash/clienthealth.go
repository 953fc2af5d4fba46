package dash

import "fmt"

// judgeClients answers: does every mount reach what it needs.
func judgeClients(v *clientsView) health {
	h := health{Tone: toneOK, Findings: []finding{}}
	for i := range v.Clients {
		c := &v.Clients[i]
		switch {
		case c.Stale:
			h.Findings = append(h.Findings, finding{toneWarn, c.Node, "has not reported for " + words(c.AgeMs),
				"Look whether its host runs and reaches the MGS. What it holds is taken from it when its eviction time is over."})
		case len(c.Broken) > 0:
			b := &c.Broken[0]
			h.Findings = append(h.Findings, finding{toneWarn, c.Node, fmt.Sprintf("does not reach %s (%s)", b.Target, b.State),
				"Calls that need it wait there. Check the network between the two, and that the target runs."})
		case c.SkewMs != nil:
			h.Findings = append(h.Findings, finding{toneWarn, c.Node, fmt.Sprintf("has a clock that is %s off", words(max(*c.SkewMs, -*c.SkewMs))),
				"Times of files are its own. Let chrony or systemd-timesyncd keep its clock."})
		}
	}
	switch n := len(v.Clients); {
	case n == 0:
		h.Tone, h.Title = toneIdle, "No client has mounted the file system."
	case len(h.Findings) == 1:
		h.Tone, h.Title = toneWarn, h.Findings[0].Subject+" "+h.Findings[0].Title+"."
	case len(h.Findings) > 0:
		h.Tone, h.Title = toneWarn, fmt.Sprintf("%d of %d clients need a look.", len(h.Findings), n)
	case n == 1:
		h.Title = "The only client works."
	default:
		h.Title = fmt.Sprintf("All %d clients work.", n)
	}
	h.Findings = firstOf(h.Findings, maxFindings)
	return h
}

// maxFindings is how many findings of one kind are listed: the title has their number.
const maxFindings = 50
