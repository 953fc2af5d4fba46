// Package remover tells the trash which process removes a name, and which names belong together.
//
// Removal: the names that one process removes, with all its threads. The rm processes that one find or xargs starts
// count as that process. A program that goes on to another task begins a new removal: see history.step.
//
// Temporary: said of a file that a process has created, and removes without having listed its directory in between.
// That is how journals and lock files end. A recursive removal lists first. Where the process has listed it, or another
// process has left the file behind, the name decides.
//
// Invariant: a Tracker that has forgotten a create takes the file for an ordinary one, which a restore brings back.
//
// No two mutexes are held at once.
package remover
