package process

import "github.com/strakefs/strake/ui/dash"

// jobs gives the dashboard what the targets of this process did for each job.
func (p *Process) jobs() []dash.JobFigures {
	n := p.node.Load()
	if n == nil {
		return nil
	}
	var all []dash.JobFigures
	for _, t := range n.Jobs() {
		for _, j := range t.Jobs {
			f := dash.JobFigures{Target: t.Target, Job: j.Name, Other: j.Other, Last: j.Last}
			for _, r := range j.Rows {
				f.Ops = append(f.Ops, dash.JobOp{Op: r.Name, Unit: string(r.Unit), Samples: r.Count, Min: r.Min, Max: r.Max, Sum: r.Sum, SumSq: r.SumSq})
			}
			all = append(all, f)
		}
	}
	return all
}

// jobReads gives the dashboard what the mounts of this process have read for each job.
func (p *Process) jobReads() []dash.JobReads {
	var all []dash.JobReads
	for job, use := range p.mountJobs.Reads() {
		all = append(all, dash.JobReads{Job: job, Used: int64(use.Used), Again: int64(use.Again), Around: int64(use.Around)})
	}
	return all
}
