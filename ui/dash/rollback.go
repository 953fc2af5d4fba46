package dash

// stateOutdated is that of an OST whose data directory was put back to an earlier state, until the MDT has found what it lacks.
const stateOutdated = "outdated"

// stateUnconfirmed is that of an OST that the MDT has not reached since the OST's start.
const stateUnconfirmed = "unconfirmed"

const unconfirmedRemedy = "It serves no client until the MDT has confirmed that its data directory is current. " +
	"Check that the MDS can reach its address, and read the MDS's log."

const outdatedRemedy = "Its data directory is older than the file system. " +
	"It serves again by itself when the MDT has found the files that have changed since. " +
	"That waits while inodes are damaged: the MDS's log then says so, and strake check --repair mends them. " +
	"If the current directory still exists, start the OST on that one instead."

// judgeDirectory makes findings of a data directory that was put back to an earlier state, or that exists twice.
func judgeDirectory(t *targetView) (found []finding) {
	if t.Duplicate != "" {
		found = append(found, newFinding(toneWarn, t.Name, "exists twice: "+t.Duplicate+" has a copy of its data directory",
			"The copy is refused and serves nothing. Stop that process, and empty its directory."))
	}
	if !t.RolledBack || t.State == stateOutdated {
		return found
	}
	f := newFinding(toneIdle, t.Name, "was put back to an earlier state",
		"Mirrored files are resynchronised from their other copies. Run strake check --repair for the objects of files that were removed since.")
	if t.DamagedFiles > 0 {
		f.Tone = toneWarn
		f.Remedy = "Files that may have changed since and have no other copy give EIO: list them with lfs find MOUNT --damaged. " +
			"To take their old contents, run on its host: lctl set_param obdfilter." + t.Name + ".outdated=accept"
	}
	return append(found, f)
}
