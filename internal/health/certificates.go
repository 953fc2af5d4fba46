package health

import (
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/base/phrase"
)

// dashboardNotice is how long before its end a dashboard's certificate is a finding. Tools that renew one do so earlier.
const dashboardNotice = 14 * 24 * time.Hour

// Expiry is a certificate that should have been renewed.
type Expiry struct {
	// Node is the process that has it. The process leaves it empty in its report.
	Node string `json:"node,omitempty"`
	// OfDashboard says that it is the one of --http-cert, and not the node's.
	OfDashboard bool  `json:"ofDashboard,omitempty"`
	EndsMs      int64 `json:"endsMs"`
}

// Overdue returns the Expiry of a certificate that has less than a third of its lifetime left, and else nothing. A node renews its own
// when two thirds are left.
func Overdue(issued, ends time.Time, ofDashboard bool, now time.Time) []Expiry {
	notice := ends.Sub(issued) / 3
	if ofDashboard {
		notice = min(notice/2, dashboardNotice)
	}
	if ends.IsZero() || ends.Sub(now) > notice {
		return nil
	}
	return []Expiry{{OfDashboard: ofDashboard, EndsMs: ends.UnixMilli()}}
}

// The subject of a finding is one of these and the name of a process.
const (
	nodeCertificate      = "The certificate of "
	dashboardCertificate = "The dashboard's certificate on "
)

func checkCertificates(all []Expiry, now time.Time) (found []admin.Finding) {
	for _, e := range all[:min(len(all), MaxFindings)] {
		title := "has expired"
		if leftMs := e.EndsMs - now.UnixMilli(); leftMs > 0 {
			title = "expires in " + phrase.Age(leftMs)
		}
		f := admin.Warning.Finding(admin.KindCertificate, nodeCertificate+e.Node, title,
			"The node has failed to renew it: its log says why. Without a valid one it can make no new connection.")
		if e.OfDashboard {
			f.Subject = dashboardCertificate + e.Node
			f.Remedy = "Renew the files of --http-cert and --http-key. The dashboard reads them again by itself."
		}
		found = append(found, f)
	}
	return found
}
