// Package lacking answers the commands of Lustre's tools that strake does not have with what to use instead.
package lacking
