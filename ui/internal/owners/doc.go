// Package owners translates between the names and the numbers of users, groups and projects, as this host knows them.
package owners
