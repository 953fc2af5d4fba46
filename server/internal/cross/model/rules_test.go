package model

// rule is one rule of doc.go, which the model can leave out.
type rule string

const (
	readsWait                    rule = "reads wait"
	prepareCommits               rule = "prepare commits"
	applyAwaitsDecisionCommit    rule = "apply awaits decision commit"
	applyCommitsBeforeUnlock     rule = "apply commits before unlock"
	decisionsApplyInOrder        rule = "decisions apply in order"
	decisionsApplyOnce           rule = "decisions apply once"
	decisionsAreKept             rule = "decisions are kept"
	publishedDecisionsStand      rule = "published decisions stand"
	sharersAreQueued             rule = "sharers are queued"
	movesAreQueued               rule = "moves are queued"
	movesTakeRenameLocks         rule = "moves take rename locks"
	releaseAwaitsPrepare         rule = "release awaits prepare"
	retryAwaitsRelease           rule = "retry awaits release"
	locksOutliveConnections      rule = "locks outlive connections"
	restartAwaitsRecovery        rule = "restart awaits recovery"
	replaysPrecedeRecovery       rule = "replays precede recovery"
	recoveryAwaitsDecisionCommit rule = "recovery awaits decision commit"
	recoveryCancels              rule = "recovery cancels"
	recoveryHasDecisions         rule = "recovery has decisions"
	recoveryReleases             rule = "recovery releases"
	earlierStartsAreRefused      rule = "earlier starts are refused"
	earlierSerialsAreRefused     rule = "earlier serials are refused"
	sessionsAreStored            rule = "sessions are stored"
)

func rules() []rule {
	return []rule{
		readsWait, prepareCommits, applyAwaitsDecisionCommit, applyCommitsBeforeUnlock,
		decisionsApplyInOrder, decisionsApplyOnce, decisionsAreKept, publishedDecisionsStand,
		sharersAreQueued, movesAreQueued, movesTakeRenameLocks, releaseAwaitsPrepare,
		retryAwaitsRelease, locksOutliveConnections, restartAwaitsRecovery, replaysPrecedeRecovery,
		recoveryAwaitsDecisionCommit, recoveryCancels, recoveryHasDecisions, recoveryReleases,
		earlierStartsAreRefused, earlierSerialsAreRefused, sessionsAreStored,
	}
}
