package suite

import (
	"encoding/json"
	"fmt"
	"io"
	"mime/quotedprintable"
	"net"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"net/textproto"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// inbox is a webhook and an SMTP server on loopback. It keeps the first line of each message.
type inbox struct {
	webhook, smtp string

	mu    sync.Mutex
	lines map[string][]string // by "webhook" or "mail"; guarded by mu
}

func newInbox(t *testing.T) *inbox {
	box := &inbox{lines: map[string][]string{}}
	web := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var m struct{ Text string }
		_ = json.NewDecoder(r.Body).Decode(&m)
		box.add("webhook", m.Text)
	}))
	t.Cleanup(web.Close)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go box.takeMail(textproto.NewConn(conn))
		}
	}()
	box.webhook, box.smtp = web.URL+"/hidden", listener.Addr().String()
	return box
}

func (b *inbox) takeMail(c *textproto.Conn) {
	defer c.Close()
	for reply := "220 ready"; c.PrintfLine("%s", reply) == nil; reply = "250 ok" {
		line, err := c.ReadLine()
		if err != nil || line == "QUIT" {
			return
		}
		if line != "DATA" {
			continue
		}
		_ = c.PrintfLine("354 go on")
		if m, err := mail.ReadMessage(c.DotReader()); err == nil {
			text, _ := io.ReadAll(quotedprintable.NewReader(m.Body))
			b.add("mail", string(text))
		}
	}
}

func (b *inbox) add(way, text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	line, _, _ := strings.Cut(text, "\n")
	b.lines[way] = append(b.lines[way], line)
}

// count returns how many messages with a text have come by the way that has fewer, and all messages.
func (b *inbox) count(text string) (fewest, most int, all string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	lacks := func(line string) bool { return !strings.Contains(line, text) }
	byWebhook, byMail := slices.DeleteFunc(slices.Clone(b.lines["webhook"]), lacks), slices.DeleteFunc(slices.Clone(b.lines["mail"]), lacks)
	return min(len(byWebhook), len(byMail)), max(len(byWebhook), len(byMail)), fmt.Sprintf("%q", b.lines)
}

// await waits until a message with a text has come both ways, and fails if it has come twice.
func (b *inbox) await(t *testing.T, text string) {
	t.Helper()
	began := time.Now()
	must(t, poll(2*time.Minute, func() error {
		fewest, most, all := b.count(text)
		if most > 1 {
			return fmt.Errorf("%q was repeated: %s", text, all)
		}
		if fewest == 0 {
			time.Sleep(200 * time.Millisecond)
			return retry("no message with %q: %s", text, all)
		}
		return nil
	}))
	t.Logf("%q after %v", text, time.Since(began).Round(time.Second))
}

// TestAlertsOutlastAFailoverAndAMajority lets a disk die, moves the lead, and then leaves one replica alone.
func TestAlertsOutlastAFailoverAndAMajority(t *testing.T) {
	box, g := newInbox(t), newThreeHosts(t, clusterOptions{}, "")
	shell(t, g.mnt, "for i in $(seq 6); do seq 100000 | dd of=f$i conv=fsync status=none; done")
	g.mustStrake(g.hosts[1], 0, "", "alert", "add", "chat", "--webhook", box.webhook)
	g.mustStrake(g.hosts[2], 0, "", "alert", "add", "ops", "--mail", "ops@example.org", "--smtp", box.smtp)
	g.mustStrake(g.hosts[2], 0, "", "alert", "test")
	box.await(t, "TEST")
	token := strings.TrimSpace(g.mustStrake(g.hosts[1], 0, "", "user", "add", "ann", "--role", "admin", "--token"))

	sick := g.hosts[2]
	must(t, os.Rename(sick.data[1], sick.data[1]+".away"))
	box.await(t, "WARNING: strake-OST0002 is offline")
	if metric := `strake_health_findings{kind="target-down",severity="warning"} 1`; !strings.Contains(g.leader().scrape(t), metric) {
		t.Errorf("/metrics lacks %s", metric)
	}
	g.lead(g.hosts[1])
	time.Sleep(size(25*time.Second, time.Minute)) // A new leader would have announced it by now.
	box.await(t, "WARNING: strake-OST0002 is offline")
	must(t, os.Rename(sick.data[1]+".away", sick.data[1]))
	g.ctl(sick, "target_start", sick.data[1])
	box.await(t, "ENDED: strake-OST0002 is offline")

	shown := g.mustStrake(sick, 0, "ops@example.org", "alert", "list", "--json") + g.ctl(g.hosts[1], "get_param", "events")
	g.hosts[0].kill(t)
	g.hosts[1].kill(t)
	box.await(t, "CRITICAL: The MDT is not served")
	login, err := http.Post(sick.pageURL()+"api/v1/session", "application/json", strings.NewReader(`{"secret":"`+token+`"}`))
	must(t, err)
	must(t, login.Body.Close())
	if login.StatusCode != http.StatusOK {
		t.Errorf("a login without a majority: %s", login.Status)
	}
	g.hosts[0].again(t)
	g.hosts[1].again(t)
	g.whole()
	if soak() {
		box.await(t, "ENDED: The MDT is not served")
	}
	if shown += string(sick.lastRun()); strings.Contains(shown, "/hidden") || strings.Contains(shown, token) {
		t.Errorf("a secret is shown:\n%s", shown)
	}
}
