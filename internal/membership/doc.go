// Package membership describes a group of MDT replicas to administrators: servers fill it in, and lctl and the dashboard show it.
package membership
