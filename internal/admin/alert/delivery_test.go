package alert

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/textproto"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/admin"
)

func TestARefusedMessageIsSetAside(t *testing.T) {
	h, to := serveHook(t, http.StatusBadRequest)
	store := new(memoryStore)
	watch(t, store, to, 5)
	listed := watch(t, store, to, 5).List(to)[0] // The next leader knows of it.
	if len(h.received()) != 1 || listed.Waiting != 0 || len(listed.Refusals) != 1 || !strings.Contains(listed.Refusals[0].Reason, "400") {
		t.Errorf("%d tries, and %+v", len(h.received()), listed)
	}
}

func TestASlowDestinationGetsOneCopyAndHoldsUpNoOther(t *testing.T) {
	var calls atomic.Int32
	reply := make(chan struct{})
	slow := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		calls.Add(1)
		<-reply
	}))
	defer slow.Close()
	h, to := serveHook(t)
	to = append(to, Destination{Name: "slow", Webhook: slow.URL})
	w := NewWatcher(new(memoryStore), slog.New(slog.DiscardHandler))
	w.patience = 10 * time.Millisecond
	o := &Observation{Now: time.Unix(1e9, 0), Findings: fullOSTs(1)}
	for len(h.received()) == 0 || w.List(to)[1].Problem == "" {
		w.Step(t.Context(), o, to)
		o.Now = o.Now.Add(beginAfter)
	}
	close(reply)
	w.patience = time.Minute
	w.Step(t.Context(), o, to)
	if listed := w.List(to)[1]; calls.Load() != 1 || listed.Waiting != 0 || listed.Problem != "" {
		t.Errorf("%d tries, and %+v", calls.Load(), listed)
	}
}

func TestAHeartbeatIsCalledWhileTheMDTIsServed(t *testing.T) {
	h, to := serveHook(t)
	to[0] = Destination{Name: "pulse", Extensions: Extensions{Heartbeat: to[0].Webhook}}
	w := NewWatcher(new(memoryStore), slog.New(slog.DiscardHandler))
	w.patience = time.Minute
	for passed := time.Duration(0); passed < 10*time.Minute; passed += 5 * time.Second {
		w.Step(t.Context(), &Observation{Now: time.Unix(1e9, 0).Add(passed), Findings: fullOSTs(1), Serving: passed < 3*time.Minute}, to)
	}
	if got := h.received(); len(got) != 3 {
		t.Errorf("%q", got)
	}
}

func TestChatsGetNamesAsText(t *testing.T) {
	f := admin.Warning.Finding(admin.KindClient, "<users/all> ```", strings.Repeat("ü", 999), "")
	m := Origin{}.beginning(&f, time.Now(), time.Now())
	m.Others = slices.Repeat([]Message{m}, openMax)
	for format, begins := range map[string]string{
		"slack":       `{"mrkdwn":false,"text":"[] WARNING: &lt;users/all&gt; `,
		"discord":     `{"allowed_mentions":{"parse":[]},"content":"` + "```\\n[] WARNING: <users/all> '''",
		"google-chat": `{"text":"` + "```\\n[] WARNING: < users/all> '''",
		"teams":       `{"attachments":[{"content":{"$schema":"http://adaptivecards.io/schemas/adaptive-card.json","body":[{"inlines":[{"text":"[] W`,
	} {
		var body strings.Builder
		encoder := json.NewEncoder(&body)
		encoder.SetEscapeHTML(false)
		if err := encoder.Encode(bodies()[format](&m)); err != nil || !strings.HasPrefix(body.String(), begins) || body.Len() > 3000 {
			t.Errorf("%s: %v: %s", format, err, &body)
		}
	}
}

// serveSMTP starts a server that accepts everything but what replies has: by a command's verb or line, or by "." for a mail's end.
func serveSMTP(t *testing.T, replies map[string]string) Destination {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	talk := func(c *textproto.Conn) {
		defer c.Close()
		_ = c.PrintfLine("220 ready")
		for line, err := c.ReadLine(); err == nil; line, err = c.ReadLine() {
			verb, _, _ := strings.Cut(line, " ")
			if verb == "DATA" {
				_ = c.PrintfLine("354 go on")
				_, _ = c.ReadDotBytes()
				verb = "."
			}
			_ = c.PrintfLine("%s", cmp.Or(replies[line], replies[verb], "250 ok"))
		}
	}
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go talk(textproto.NewConn(conn))
		}
	}()
	return Destination{Name: "ops", Mail: "ops@example.org", SMTP: listener.Addr().String()}
}

func TestRepliesOfAnSMTPServer(t *testing.T) {
	brokenTLS := map[string]string{"EHLO": "250-relay\r\n250 STARTTLS", "STARTTLS": "454 no certificate"}
	for name, c := range map[string]struct {
		replies        map[string]string
		policy         string
		fails, forGood bool
	}{
		"broken STARTTLS":           {replies: brokenTLS},
		"broken STARTTLS, required": {replies: brokenTLS, policy: tlsStart, fails: true},
		"no STARTTLS, required":     {policy: tlsStart, fails: true},
		"a rude good-bye":           {replies: map[string]string{"QUIT": "554 go away"}},
		"a content filter":          {replies: map[string]string{".": "554 spam"}, fails: true, forGood: true},
		"a busy content filter":     {replies: map[string]string{".": "451 later"}, fails: true},
		"no relaying":               {replies: map[string]string{"RCPT": "554 denied"}, fails: true},
	} {
		d := serveSMTP(t, c.replies)
		d.TLS = c.policy
		err := d.Send(t.Context(), Origin{}.TestMessage("me", time.Now()))
		if (err != nil) != c.fails || errors.Is(err, errRefused) != c.forGood {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestLoginByOAuth(t *testing.T) {
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("client_secret") != "sesame" || r.FormValue("scope") != "send" {
			http.Error(w, r.FormValue("client_secret"), http.StatusUnauthorized)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"access_token":"token"}`)
	}))
	defer endpoint.Close()
	right := "AUTH XOAUTH2 " + base64.StdEncoding.EncodeToString([]byte("user=ops\x01auth=Bearer token\x01\x01"))
	d := serveSMTP(t, map[string]string{"EHLO": "250-relay\r\n250 AUTH LOGIN XOAUTH2", "AUTH": "535 wrong", right: "235 ok"})
	d.User = "ops"
	d.Extensions = Extensions{OAuthURL: endpoint.URL, OAuthClient: "strake", OAuthScope: "send"}
	for _, d.Password = range []string{"sesame", "hidden"} {
		err := errors.Join(d.Check(), d.Send(t.Context(), Origin{}.TestMessage("me", time.Now())))
		if (err == nil) != (d.Password == "sesame") || strings.Contains(fmt.Sprint(err), "hidden") {
			t.Errorf("with the secret %s: %v", d.Password, err)
		}
	}
}

func TestHeartbeatsStopWhileAlertsReachNobody(t *testing.T) {
	_, to := serveHook(t, slices.Repeat([]int{http.StatusUnauthorized}, 100)...)
	pulse, url := serveHook(t)
	to = append(to, Destination{Name: "pulse", Extensions: Extensions{Heartbeat: url[0].Webhook}})
	w := NewWatcher(new(memoryStore), slog.New(slog.DiscardHandler))
	w.patience = time.Minute
	o := &Observation{Now: time.Unix(1e9, 0), Findings: fullOSTs(1), Serving: true}
	for range 30 {
		w.Step(t.Context(), o, to)
		o.Now = o.Now.Add(repeatEvery)
	}
	if got, want := len(pulse.received()), int(cutOffAfter/repeatEvery)+2; got != want {
		t.Errorf("%d heartbeats, want %d", got, want)
	}
}

func TestAWebhookOfAnEarlierReleaseGetsOneAlertABody(t *testing.T) {
	for grouped, want := range map[bool]int{false: 3, true: 1} {
		h, to := serveHook(t)
		to[0].Grouped = grouped
		if err := to[0].Send(t.Context(), &Message{Others: make([]Message, 2)}); err != nil || len(h.received()) != want {
			t.Errorf("grouped %v: %d bodies, %v", grouped, len(h.received()), err)
		}
	}
}

func TestDeliveryIsUnknownUntilTheFirstTryEnds(t *testing.T) {
	first := &sender{running: new(attempt)}
	w := &Watcher{senders: map[Destination]*sender{{Name: "a"}: first}}
	undelivered := key{admin.KindAlertUndelivered, "a"}
	if !w.withUntried(new(Observation)).isUnknown(undelivered) {
		t.Error("a new leader would end the alert about a destination that it has not reached yet")
	}
	first.hasResult = true
	if w.withUntried(new(Observation)).isUnknown(undelivered) {
		t.Error("a later try keeps that alert from ending")
	}
}
