package sim

import "slices"

// Circumstances. They last until the next recovery has ended.
const (
	ofSnapshot          circumstance = "the file is of a snapshot"
	ofCodedFile         circumstance = "the file has an erasure code"
	afterBlackout       circumstance = "all hosts have lost power"
	afterDelOST         circumstance = "an OST was removed"
	justFailedTruncate  circumstance = "a truncate of the file has just failed"
	afterLostDisk       circumstance = "an OST's disk was lost"
	afterRestore        circumstance = "the MDT was restored"
	afterRollback       circumstance = "an OST was rolled back"
	migratingWithoutOST circumstance = "a file is being migrated while an OST is out"
	repairedSinceBackup circumstance = "copies were repaired between the backup and the restore"
	withClone           circumstance = "a clone of an OST has run"
	withCodingLag       circumstance = "files await coding while space is short"
	withFullDisk        circumstance = "an OST is full"
	withGoneSnapshot    circumstance = "a restore has brought back a destroyed snapshot"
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
			name: "del_ost purges files of snapshots", seed: 1007,
			violation: unreadable, circumstances: []circumstance{ofSnapshot, afterLostDisk, afterDelOST},
		},
		{
			name: "del_ost purges readable files of the trash", seed: 1066,
			violation: trashPurged, circumstances: []circumstance{afterLostDisk, afterDelOST},
		},
		{
			name: "trash purged for nothing", seed: 233,
			violation: trashPurged, circumstances: []circumstance{withFullDisk},
		},
		{
			name: "failed truncate leaves zeros", seed: 69,
			only:      []string{"create", "snapshot create", "snapshot destroy", "disk full", "truncate for room", "recover"},
			violation: wrongZeros, circumstances: []circumstance{withFullDisk, justFailedTruncate},
		},
		{
			// codingLags in package rebuild seems to count the job that it has just queued itself.
			name: "writer waits for coding that has no room", seed: noSeed,
			violation: hang, circumstances: []circumstance{withFullDisk, withCodingLag},
		},
		{
			name: "restore forgets new parity", seed: 53,
			only:      []string{"create", "resync", "backup", "restore"},
			violation: unreadable, circumstances: []circumstance{afterRestore, afterLostDisk, ofCodedFile},
		},
		{
			name: "restore lists sound files as damaged", seed: 1028,
			violation: soundListed, circumstances: []circumstance{withGoneSnapshot},
		},
		{
			name: "restore calls a repaired file spliced", seed: 52,
			violation: soundListed, circumstances: []circumstance{repairedSinceBackup},
		},
		{
			name: "files stay undecided after del_ost", seed: 359,
			violation: staysUndecided, circumstances: []circumstance{afterRestore, afterDelOST},
		},
		{
			name: "readable snapshots keep health red", seed: 1120,
			violation: snapshotsBlamed,
		},
		{
			name: "set-ID program runs from a snapshot", seed: 645,
			violation: setIDInSnapshot,
		},
		{
			name: "clone wins a failover", seed: 63,
			only:      []string{"create", "disk copied", "clone"},
			violation: cloneServes, circumstances: []circumstance{withClone},
		},
		{
			name: "migrate waits for a copy that is down", seed: 53,
			only:      []string{"create", "host away", "migrate at any time"},
			violation: hang, circumstances: []circumstance{migratingWithoutOST},
		},
		{
			name: "size on the MDT outlives a write", seed: 204,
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
