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
	// Another seed has met the same fault if it ends with this violation in all these circumstances.
	violation     violation
	circumstances []circumstance
}

func knownFaults() []knownFault {
	return []knownFault{
		{name: "trash purged for nothing", seed: 1010, violation: trashPurged, circumstances: []circumstance{withFullDisk}},
		{name: "set-ID program runs from a snapshot", seed: 1014, violation: setIDInSnapshot},
		{name: "del_ost purges files of snapshots", seed: 1007, violation: unreadable, circumstances: []circumstance{ofSnapshot, afterLostDisk, afterDelOST}},
		{name: "restore lists sound files as damaged", seed: 1028, violation: soundListed, circumstances: []circumstance{withGoneSnapshot}},
		{name: "restore calls a repaired file spliced", seed: 52, violation: soundListed, circumstances: []circumstance{repairedSinceBackup}},
		{name: "migrate waits for a copy that is down", seed: 16, violation: hang, circumstances: []circumstance{migratingWithoutOST}},
		{name: "restore forgets new parity", seed: 129, violation: unreadable, circumstances: []circumstance{afterRestore, afterLostDisk, ofCodedFile}},
		{name: "del_ost purges readable files of the trash", seed: 1066, violation: trashPurged, circumstances: []circumstance{afterLostDisk, afterDelOST}},
		{name: "files stay undecided after del_ost", seed: 1051, violation: staysUndecided, circumstances: []circumstance{afterRestore, afterDelOST}},
		{name: "size on the MDT outlives a write", seed: 1039, violation: staleSize, circumstances: []circumstance{afterBlackout}},
		{name: "clone wins a failover", seed: 1115, violation: cloneServes, circumstances: []circumstance{withClone}},
		{name: "writer waits for coding that has no room", seed: 255, violation: hang, circumstances: []circumstance{withFullDisk, withCodingLag}},
		{name: "readable snapshots keep health red", seed: 1120, violation: snapshotsBlamed},
		{name: "failed truncate leaves zeros", seed: 0, violation: wrongZeros, circumstances: []circumstance{withFullDisk, justFailedTruncate}},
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
