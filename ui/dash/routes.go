package dash

import (
	"net/http"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/internal/health"
)

// route is one method of one address: what is served, who may, and how it is described to programs.
type route struct {
	method, path string
	who          access
	handle       echo.HandlerFunc
	does         string   // one sentence
	takes        []string // parameters of the query
	body, answer any      // examples of their Go types; nil: none
}

// api are the routes below /api/v1.
func (s *Server) api() []route {
	const get, post, put = http.MethodGet, http.MethodPost, http.MethodPut
	return []route{
		{get, "/overview", forReaders, s.getOverview, "Health in words, targets, servers, the MDT's replicas, space and what is done.", nil, nil, overview{}},
		{get, "/host", forReaders, s.getHost, "Figures of this process and its machine, or of the one named.", []string{"node"}, nil, hostView{}},
		{get, "/locks", forReaders, s.getLocks, "Lock namespaces, contended resources, who waits for whom.", []string{"node"}, nil, locksView{}},
		{get, "/locks/resource", forReaders, s.getResource, "The queues of one resource, now.", []string{"node", "namespace", "resource"}, nil, health.Resource{}},
		{get, "/locks/paths", forReaders, s.getPaths, "The paths of a file whose locks are contended.", []string{"fid"}, nil, pathsView{}},
		{http.MethodPost, "/locks/cancel", forAdmins, s.cancelLocks, "Calls back all locks of a resource.", nil, lockCancel{}, nil},
		{get, "/quota", forReaders, s.getQuota, "Who is near a limit.", nil, nil, quotaView{}},
		changeRoute(s.atMaster, put, "/quota", "Sets the limits of an id, or the default ones.", s.planQuota),
		changeRoute(s.atMaster, put, "/quota/grace", "Sets the grace times of a kind.", s.planGrace),
		{get, "/cluster", forViewers, s.atLeader(s.getCluster), "Hosts with their roles and targets, nodes, pools, nodemaps and backups.", nil, nil, siteView{}},
		changeRoute(s.atLeader, post, "/cluster/join", "Makes a token, and the command with which a server or client joins.", s.planJoin),
		changeRoute(s.atLeader, post, "/cluster/revoke", "Cuts a node off for good.", s.planRevoke),
		changeRoute(s.atLeader, post, "/cluster/ost", "Drains, reopens, deactivates, activates or removes an OST.", s.planOST),
		changeRoute(s.atLeader, put, "/cluster/pool", "Creates a pool, sets its OSTs, or destroys it.", s.planPool),
		changeRoute(s.atLeader, post, "/cluster/nodemap", "Carries out a nodemap verb of lctl.", s.planNodemap),
		changeRoute(s.atLeader, post, "/cluster/limit", "Adds a rate limit.", s.planLimit),
		changeRoute(s.atLeader, post, "/cluster/limit/remove", "Removes a rate limit.", s.planLimitRemoval),
		changeRoute(s.atLeader, put, "/cluster/settings", "Sets the default copies and the pace of rebuilds, permanently.", s.planSettings),
		changeRoute(s.atLeader, post, "/cluster/backup", "Backs the MDT up into a directory on the host that serves it.", s.planBackup),
		changeRoute(s.atLeader, post, "/cluster/scrub", "Starts or stops the scrub of a target, or of all.", s.planScrub),
		changeRoute(s.atLeader, post, "/cluster/rebalance", "Starts or stops a rebalance.", s.planRebalance),
		changeRoute(s.atLeader, post, "/cluster/maintenance", "Puts a host into maintenance, or takes it back.", s.planMaintenance),
		changeRoute(s.atLeader, post, "/cluster/replica", "Moves the lead to a replica, or removes one.", s.planReplica),
		changeRoute(s.atLeader, post, "/cluster/token/revoke", "Withdraws a token with which nodes join.", s.planTokenRevocation),
		changeRoute(s.atLeader, post, "/cluster/alert", "Adds a destination for alerts.", s.planAlert),
		changeRoute(s.atLeader, post, "/cluster/alert/test", "Sends a test message to a destination.", s.planAlertTest),
		changeRoute(s.atLeader, post, "/cluster/alert/remove", "Removes a destination for alerts.", s.planAlertRemoval),
		changeRoute(s.atLeader, post, "/cluster/alert/silence", "Keeps findings from beginning alerts for a time.", s.planSilence),
		changeRoute(s.atLeader, post, "/cluster/alert/unsilence", "Ends a silence.", s.planSilenceRemoval),
		changeRoute(s.atLeader, post, "/cluster/user", "Adds an account.", s.planAccount),
		changeRoute(s.atLeader, post, "/cluster/user/secret", "Gives an account a new password or token.", s.planAccountSecret),
		changeRoute(s.atLeader, post, "/cluster/user/remove", "Removes an account.", s.planAccountRemoval),
		{get, "/trash", forAdmins, s.atLeader(s.getTrash), "What was removed, newest first.", []string{"path", "contents", "after"}, nil, trashView{}},
		changeRoute(s.atLeader, post, "/trash/restore", "Restores an entry of the trash with its contents.", s.planRestore),
		changeRoute(s.atLeader, post, "/trash/empty", "Purges an entry of the trash with its contents, or all.", s.planPurge),
		changeRoute(s.atLeader, put, "/trash/settings", "Turns the trash on or off and sets how long it keeps, permanently.", s.planTrashSettings),
		{get, "/snapshots", forViewers, s.atLeader(s.getSnapshots), "The snapshots with their space, and the schedule.", nil, nil, snapshotsView{}},
		changeRoute(s.atLeader, post, "/snapshots/create", "Makes a snapshot.", s.planSnapshot),
		changeRoute(s.atLeader, post, "/snapshots/destroy", "Destroys a snapshot.", s.planSnapshotDestruction),
		changeRoute(s.atLeader, put, "/snapshots/schedule", "Sets the schedule of snapshots, permanently.", s.planSnapshotSchedule),
		{get, "/hashtables", forReaders, s.getTables, "Hash tables and caches.", []string{"node"}, nil, tablesView{}},
		{get, "/targets", forReaders, s.getTargets, "Each target with its store and its machine.", nil, nil, targetsView{}},
		{get, "/clients", forReaders, s.getClients, "Each mount.", nil, nil, clientsView{}},
		{http.MethodPost, "/clients/evict", forAdmins, s.evictClient, "Throws a client out of a target.", nil, eviction{}, nil},
		{get, "/jobs", forReaders, s.getJobs, "Operations, bytes and waits by job, and the rate limits.", nil, nil, jobsView{}},
		{get, "/recovery", forReaders, s.getRecovery, "How targets get their clients back, and connections.", []string{"node"}, nil, recoveryView{}},
		{http.MethodPost, "/recovery/abort", forAdmins, s.abortRecovery, "Ends a recovery.", nil, abortion{}, nil},
		{get, "/params", forReaders, s.getParams, "Parameters and statistics by path.", []string{"pattern", "node"}, nil, paramsView{}},
		{http.MethodPut, "/params", forAdmins, s.putParams, "Sets parameters, here or everywhere, now or for good.", nil, paramChange{}, changedView{}},
		{get, "/events", forReaders, s.getJournal, "What happened; for an EventSource the live feed.", []string{"before", "kind", "about"}, nil, eventsView{}},
		{get, "/files", forAdmins, s.getFiles, "A file or folder with its layout and entries.", []string{"path", "after"}, nil, filesView{}},
		{get, "/usage", forAdmins, s.atLeader(s.usage.get), "What fills a directory, by subdirectory.", []string{"path"}, nil, usageView{}},
		{get, "/profile", forAdmins, s.getProfile, "What a process spends its time or memory on.", []string{"node", "kind", "seconds"}, nil, profileView{}},
		{get, "/history", forReaders, s.getHistory, "Figures of the last days.", []string{"of", "keys", "hours"}, nil, historyView{}},
		{get, "/health", forReaders, s.getHealth, "All findings.", nil, nil, health.Report{}},
		{get, "/session", forAll, s.getSession, "Whether somebody is logged in.", nil, nil, sessionView{}},
		{http.MethodPost, "/session", forAll, s.postSession, "Logs in.", nil, loginBody{}, sessionView{}},
		{http.MethodDelete, "/session", forAll, s.deleteSession, "Logs out.", nil, nil, sessionView{}},
		{get, "/stats", forReaders, s.getStats, "The tree of this process with the names of its metrics.", []string{"pattern"}, nil, statsView{}},
		{get, "/openapi.json", forAll, s.getOpenAPI, "This description.", nil, nil, nil},
	}
}

// routes makes the handler of all addresses.
func (s *Server) routes() *echo.Echo {
	e := echo.New()
	e.HideBanner, e.HidePort = true, true
	e.HTTPErrorHandler = s.refuse
	e.Pre(s.guard)
	add := func(method, path string, who access, h echo.HandlerFunc) {
		h = s.admitted(who, h)
		e.Add(method, path, h)
		if method == http.MethodGet {
			e.Add(http.MethodHead, path, h)
		}
	}
	add(http.MethodGet, "/", forAll, s.page)
	add(http.MethodGet, "/assets/*", forAll, s.asset)
	add(http.MethodGet, "/healthz", forAll, func(c echo.Context) error { return c.String(http.StatusOK, "ok\n") })
	add(http.MethodGet, "/readyz", forAll, s.ready)
	if s.opts.Metrics != nil {
		add(http.MethodGet, "/metrics", forReaders, s.verdicts.counted(s.opts.Metrics))
	}
	for _, r := range s.api() {
		add(r.method, "/api/v1"+r.path, r.who, r.checked())
	}
	return e
}

// admitted lets those use a route who may.
func (s *Server) admitted(who access, next echo.HandlerFunc) echo.HandlerFunc {
	return func(c echo.Context) error {
		visitor, err := s.gate.admit(c.Request(), who, s.now())
		if err != nil {
			return err
		}
		c.Set(visitorKey, visitor.Name)
		c.Set(accessKey, who)
		return next(c)
	}
}

// ready says whether this process does what it was started for.
func (s *Server) ready(c echo.Context) error {
	if s.opts.Self != nil {
		self, ok := s.opts.Self()
		if !ok {
			return c.String(http.StatusServiceUnavailable, "starting\n")
		}
		if self.Group != nil && self.Group.Unready() != "" { // The reason has paths, and this route needs no login.
			return c.String(http.StatusServiceUnavailable, "this replica is out of date: see lctl replica_status\n")
		}
	}
	return c.String(http.StatusOK, "ok\n")
}
