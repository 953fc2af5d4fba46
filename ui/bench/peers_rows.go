package bench

// The rows of data.
const (
	streamWrite = "stream-write"
	streamRead  = "stream-read"
	randRead    = "rand-read"
	randWrite   = "rand-write"
	hardWrite   = "hard-write"
	easyWrite   = "easy-write"
)

const (
	ofDisk = 0.9 // the bar of a cold read where that of the peers is more than the disk gives
	ofEasy = 0.5 // the second bar of the hard write
)

// peerRow is one figure that strake is compared in.
type peerRow struct {
	name, unit string
	bar        float64    // times the best peer; 0: only reported
	recorded   [4]float64 // of recordedPeers; 0: not measured
	loopback   float64    // recorded with them
}

func recordedPeers() [4]string { return [4]string{"MooseFS", "GlusterFS", "JuiceFS", "SeaweedFS"} }

// peerRows have figures that were recorded with mdtest, fio and a script on one machine of 2 cores and 24 GiB: MooseFS 3.0, GlusterFS 10, JuiceFS 1.4 with
// Redis and SeaweedFS 4.4, each with one metadata server, two storage servers and one client, and go-fuse's loopback on ext4.
func peerRows() []peerRow {
	type of = [4]float64
	return []peerRow{
		{"create-1", inOps, 2, of{4283, 1249, 1670, 1183}, 5962},
		{"create-16", inOps, 1.3, of{13094, 1806, 5775, 2957}, 4910},
		{"mkdir-1", inOps, 1.8, of{5551, 630, 2112, 1485}, 11360},
		{"mkdir-16", inOps, 1.2, of{15982, 1074, 5703, 3748}, 8731},
		{"stat-1", inOps, 10, of{10577, 5252, 10583, 39315}, 698333},
		{"stat-16", inOps, 1, of{34988, 10709, 332745, 88604}, 313234},
		{"read-1", inOps, 1.1, of{5649, 3835, 5662, 15337}, 17229},
		{"read-16", inOps, 1.1, of{16010, 14024, 19208, 23715}, 27396},
		{"unlink-1", inOps, 1.8, of{5415, 1841, 1901, 1386}, 25001},
		{"unlink-16", inOps, 1.2, of{18731, 4000, 4958, 3780}, 36140},
		{streamWrite, inMiB, 1.5, of{305, 594, 591, 285}, 1954},
		{streamRead, inMiB, 1.2, of{791, 446, 1219, 931}, 981},
		{randRead, inOps, 1.1, of{7965, 6946, 17364, 5411}, 21763},
		{randWrite, inOps, 2.5, of{15738, 13409, 2729, 17560}, 51415},
		{"small-create", inOps, 4, of{1211, 949, 757, 367}, 5704},
		{"small-read", inOps, 1.5, of{2864, 3196, 1474, 7080}, 11188},
		{"small-unlink", inOps, 2, of{5118, 3162, 1466, 709}, 26788},
		{hardWrite, inMiB, 1.3, of{322, 178, 80, 0}, 573},
		{easyWrite, inMiB, 0, of{546, 621, 470, 0}, 1640},
		{"ls", inOps, 1, of{56300, 54133, 210787, 247920}, 164750},
	}
}
