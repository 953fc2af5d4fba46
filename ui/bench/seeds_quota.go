package bench

import (
	"context"
	"errors"
	"fmt"
)

// quota is LU-3966: what accounting and limits cost threads of an ordinary user, and what one lock for all ids would.
func (r *seedRun) quota(ctx context.Context) error {
	field, err := newQuotaField(r.s)
	if err != nil {
		return err
	}
	defer field.top.Close()
	if err := field.limit(ctx, true); err != nil {
		return err
	}
	if err := r.lockSleeps(ctx); err != nil {
		return err
	}
	if err := r.globalLock(ctx); err != nil {
		return err
	}
	f := r.found
	var spells []spell
	var on, locked [2]*comparison // creates and unlinks; after the loop, of the most threads
	ops, most := [...]string{"creates", "unlinks"}, quotaThreads[len(quotaThreads)-1]
	for _, threads := range quotaThreads {
		for i, op := range ops {
			on[i] = f.about(quotaBar, "%s by %d, quota on/off", op, threads)
		}
		spells = append(spells, r.quotaSpell(ctx, field, threads, quotaOff, on))
	}
	for i, op := range ops {
		locked[i] = f.compare(0, "%s by %d, on/global lock", op, most)
	}
	if err := r.decide(ctx, append(spells, r.quotaSpell(ctx, field, most, quotaControl, locked))...); err != nil {
		return err
	}
	if err := r.confirm(ctx, r.pooled(f.compare(quotaBar, "all points, quota on/off"), spells)); err != nil {
		return err
	}
	f.beside("16 threads on a mount lose by quota without that lock", "0 to 11 %, 7 to 27 %", "%.1f %%, %.1f %%", 100*(1-on[0].Ratio), 100*(1-on[1].Ratio))
	cost, err := r.storeCosts(ctx, r.quotaLever(quotaOff))
	f.beside("records committed per create, off -> on", "-", "%.4f -> %.4f", cost[armControl].records, cost[armOurs].records)
	f.atMost("transactions that quota adds to a create", cost[armOurs].transactions-cost[armControl].transactions, strayWrites)
	f.atMost("committed records that quota adds to a create", cost[armOurs].records-cost[armControl].records, strayWrites)
	return err
}

// pooled fills all with the rounds of the spells' comparisons together, whose interval is much narrower than any one's. It returns a spell that runs
// each of them once and pools again.
func (p *pairing) pooled(all *comparison, spells []spell) spell {
	pool := func() {
		all.Rounds, all.sums = nil, [2]piece{}
		for _, s := range spells {
			for _, c := range s.feeds {
				all.Rounds = append(all.Rounds, c.Rounds...)
				for arm, sum := range c.sums {
					all.sums[arm] = all.sums[arm].plus(sum)
				}
			}
		}
		all.judge()
	}
	pool()
	return spellOf(func() error {
		for _, s := range spells {
			if err := p.runSpell(s); err != nil {
				return err
			}
		}
		pool()
		return nil
	}, all)
}

func (r *seedRun) quotaLever(control way) lever {
	return lever{r.mds(), "mdt.*.quota_accounting", [2]string{string(quotaOn), string(control)}}
}

// quotaSpell lets threads create files, each in a new folder, and unlink them when they are on disk.
func (r *seedRun) quotaSpell(ctx context.Context, field *quotaField, threads int, control way, found [2]*comparison) spell {
	unlink := func(m *member) error {
		if m.left() == 0 {
			return errNoTurns
		}
		return m.remove()
	}
	return spellOf(func() error {
		field.slices++
		c, err := newCrew(int(field.top.Fd()), threads, fmt.Sprint("s", field.slices))
		for i, op := range [...]func(*member) error{(*member).create, unlink} {
			if err = errors.Join(err, field.commit()); err != nil {
				break
			}
			err = r.switchedWrites(ctx, found[i], r.quotaLever(control), gang{workers: threads, threads: true, step: func(worker, n int) error {
				if n == 0 {
					if err := beOrdinary(); err != nil {
						return err
					}
				}
				return op(&c.members[worker])
			}})
		}
		return errors.Join(err, c.leave())
	}, found[:]...)
}
