package sim

import "slices"

// Circumstances. They last until the next recovery has ended.
const (
	ofSnapshot          circumstance = "the file is of a snapshot"
	afterBlackout       circumstance = "all hosts have lost power"
	afterRestore        circumstance = "the MDT was restored"
	afterRollback       circumstance = "an OST was rolled back"
	repairedSinceBackup circumstance = "copies were repaired between the backup and the restore"
	withCodingLag       circumstance = "files await coding while space is short"
	withFullDisk        circumstance = "an OST is full"
)

// enterHealerState enters the circumstances that the healer reports.
func (r *run) enterHealerState() {
	leader := r.currentLeader()
	if leader == nil {
		return
	}
	copies := leader.mds.running.Redundancy()
	if copies.Coding.Hurried && copies.Coding.WaitingFiles > 0 {
		r.enter(withCodingLag)
	}
}

// knownFault is a fault of the product that the simulation finds, and that is not repaired yet.
type knownFault struct {
	name string
	// seed shows it. The test fails when that seed passes, so that the entry goes with the fault.
	seed uint64
	// only is trial.Only for that seed, and empty unless the fault is rare.
	only []string
	// Another seed has met the same fault if it ends with this violation in all these circumstances.
	violation     violation
	circumstances []circumstance
}

// noSeed marks a fault that is so rare that no seed of the present operations is known for it.
const noSeed = 0

func knownFaults() []knownFault {
	return []knownFault{
		{
			// codingLags in package rebuild seems to count the job that it has just queued itself.
			name: "writer waits for coding that has no room", seed: noSeed,
			violation: hang, circumstances: []circumstance{withFullDisk, withCodingLag},
		},
		{
			name: "restore calls a repaired file spliced", seed: 1,
			only:      []string{"create", "backup", "rot", "recover", "restore"},
			violation: soundListed, circumstances: []circumstance{repairedSinceBackup},
		},
		{
			name: "size on the MDT outlives a write", seed: 1,
			only:      []string{"create", "blackout"},
			violation: staleSize, circumstances: []circumstance{afterBlackout},
		},
	}
}

// explain returns the first known fault that fits a result.
func explain(v result) (knownFault, bool) {
	for _, k := range knownFaults() {
		if k.explains(v) {
			return k, true
		}
	}
	return knownFault{}, false
}

func (k knownFault) explains(v result) bool {
	isMissing := func(c circumstance) bool { return !slices.Contains(v.Circumstances, c) }
	return v.Violation == k.violation && !slices.ContainsFunc(k.circumstances, isMissing)
}
