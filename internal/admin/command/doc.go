// Package command declares the administrative commands, and takes each from a user to its handler.
//
//	lctl ───── ui/param ──┐
//	                      ├─▶ Dispatcher of any replica ─▶ handler in the leader's process
//	browser ── ui/dash ───┘   right, forwarding, audit
//
// A [Spec] declares a command. The socket and the routes authenticate the user and translate their encodings, and
// [Spec.Do] does the rest. A request that only replicas send each other is a [Verb], which no user can reach.
//
// # Adding an lctl command with its button
//
// [Permanent] is the smallest declaration. For the way through the socket, copy ui/param/command_test.go: the
// released commands have encodings of their own there.
//
//  1. Declare a Spec in commands.go. Its name and the JSON of its request and reply are protocol from then on.
//     Without Audit a change is not recorded. ErrOldLeader is what users read while the leader lacks the command.
//  2. Write the handler as a method of server.mds, and name it in Node.handleCommands (server/commands.go). It
//     validates the request. The parameter socket of every replica now takes the command.
//  3. For lctl, add a cobra command to the list in ui/lctl/lctl.go. It gets a process from session.mgs, calls param.Do
//     and prints the reply. Raise Process.Patience if the command can take over 10 s.
//  4. For the button, add a changeRoute to ui/dash/routes.go. Its function describes the change and ends in
//     planCommand, as planAccountRemoval does. The page calls the route with preview(), which order() and form()
//     of assets/src/pages/cluster-changes.ts wrap.
//
// What concerns one process rather than the file system is a parameter of fs/stats. Work that reports progress and
// can be cancelled, such as a drain, is a job of package admin.
//
// A handler runs in the leader's process alone. What all targets must follow, also after a restart, is a permanent
// parameter: send [Permanent], as the buttons of ui/dash/limitchange.go do.
//
// # Invariants
//
// A handler runs only for an administrator, unless the Spec opens the request to viewers.
//
// The user's name in a request is the one that the socket or the dashboard has authenticated.
//
// A change is recorded once, also between releases, so the process that records it is part of the protocol. It is the
// one that the user has reached, except that the leader records what is polled, and the requests of ui/internal/manage.
//
// Lock order: Dispatcher.mu is taken alone. pollServer.mu comes before the locks of package admin. Neither is held
// across a request.
package command
