package admin

// RootMDT names the MDT that has a file system's root directory, such as "strake-MDT0000". Backups, replicas and the quota master belong to it.
func RootMDT(fsname string) string { return fsname + "-MDT0000" }
