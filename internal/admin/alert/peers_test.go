package alert

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/testkit/testport"
)

// These tests need Debian's postfix, sasl2-bin, libsasl2-modules, prometheus and prometheus-alertmanager.

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func need(t *testing.T, program string) {
	if _, err := exec.LookPath(program); err != nil {
		t.Skip(err)
	}
}

func runProgram(t *testing.T, input string, args ...string) {
	t.Helper()
	c := exec.Command(args[0], args[1:]...)
	c.Stdin = strings.NewReader(input)
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%q: %v: %s", args, err, out)
	}
}

const postfixMain = `compatibility_level = 3.6
queue_directory = DIR/queue
data_directory = DIR/data
myhostname = relay.example.org
mydestination =
mynetworks = 127.0.0.0/8
inet_protocols = ipv4
alias_maps =
smtpd_peername_lookup = no
smtpd_helo_restrictions = reject_non_fqdn_helo_hostname, reject_invalid_helo_hostname
smtpd_data_restrictions = check_client_access static:HOLD
header_checks = regexp:{ {/^Subject:.*spammer/ REJECT} }
smtpd_tls_chain_files = DIR/chain.pem
smtpd_tls_security_level = may
smtpd_sasl_auth_enable = yes
smtpd_sasl_local_domain = example.org
cyrus_sasl_config_path = DIR/sasl
in_flow_delay = 0
`

// postfixMaster has no queue manager and no SMTP client, so no mail leaves the queue.
const postfixMaster = `%s inet n - n - - smtpd
%s inet n - n - - smtpd -o smtpd_tls_security_level=encrypt -o smtpd_relay_restrictions=permit_sasl_authenticated,reject
%s inet n - n - - smtpd -o smtpd_tls_wrappermode=yes -o smtpd_relay_restrictions=permit_sasl_authenticated,reject
cleanup unix n - n - 0 cleanup
rewrite unix - - n - - trivial-rewrite
tlsmgr unix - - n 1000? 1 tlsmgr
proxymap unix - - n - - proxymap
anvil unix - - n - 1 anvil
`

// startPostfix returns the directory of the mails that it takes. This process trusts its certificate, which is for 127.0.0.1.
func startPostfix(t *testing.T, relay, submission, implicit string) string {
	dir := t.TempDir()
	must(t, os.Chmod(filepath.Dir(dir), 0o755))
	donor := httptest.NewTLSServer(nil)
	donor.Close()
	key, err := x509.MarshalPKCS8PrivateKey(donor.TLS.Certificates[0].PrivateKey)
	must(t, err)
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: donor.Certificate().Raw}))
	runProgram(t, "", "mkdir", dir+"/queue", dir+"/sasl")
	for name, text := range map[string]string{
		"main.cf":         strings.ReplaceAll(postfixMain, "DIR", dir),
		"master.cf":       fmt.Sprintf(postfixMaster, relay, submission, implicit),
		"chain.pem":       string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})) + certificate,
		"sasl/smtpd.conf": "pwcheck_method: auxprop\nauxprop_plugin: sasldb\nsasldb_path: " + dir + "/sasl/users\n",
	} {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	t.Setenv("SSL_CERT_FILE", dir+"/chain.pem")
	runProgram(t, "sesame", "saslpasswd2", "-p", "-c", "-f", dir+"/sasl/users", "-u", "example.org", "ops")
	must(t, os.Chmod(dir+"/sasl/users", 0o644))
	runProgram(t, "", "postfix", "-c", dir, "start")
	t.Cleanup(func() { runProgram(t, "", "postfix", "-c", dir, "stop") })
	return dir + "/queue/hold"
}

func TestMailReachesPostfix(t *testing.T) {
	need(t, "postfix")
	need(t, "saslpasswd2")
	if os.Getuid() != 0 {
		t.Skip("Postfix needs root")
	}
	relay, submission, implicit := testport.Loopback(t), testport.Loopback(t), testport.Loopback(t)
	queue := startPostfix(t, relay, submission, implicit)
	taken := 0
	send := func(d Destination, by, wantErr string) {
		t.Helper()
		d.Name, d.Mail = "ops", "ops@example.org"
		must(t, d.Check())
		err := d.Send(t.Context(), Origin{}.TestMessage(by, time.Now()))
		if err == nil {
			taken++
		}
		mails, _ := os.ReadDir(queue)
		if (err == nil) != (wantErr == "") || !strings.Contains(fmt.Sprint(err), wantErr) || len(mails) != taken {
			t.Errorf("%+v: %v, want %q; %d of %d mails are queued", d, err, wantErr, len(mails), taken)
		}
	}
	for _, policy := range []string{tlsAuto, tlsStart, tlsNone} {
		send(Destination{SMTP: relay, Extensions: Extensions{TLS: policy}}, "me", "")
	}
	for policy, server := range map[string]string{tlsAuto: submission, tlsStart: submission, tlsImplicit: implicit, tlsNone: relay} {
		d := Destination{SMTP: server, User: "ops", Password: "sesame", Extensions: Extensions{TLS: policy}}
		send(d, "me", "")
		for d.Auth = range mechanisms() {
			send(d, "me", "")
		}
	}
	otherName := strings.Replace(relay, "127.0.0.1", "localhost", 1)
	send(Destination{SMTP: otherName}, "me", "")
	send(Destination{SMTP: otherName, Extensions: Extensions{TLS: tlsStart}}, "me", "certificate")
	send(Destination{SMTP: otherName, User: "ops", Password: "sesame"}, "me", "certificate")
	send(Destination{SMTP: submission, User: "ops", Password: "wrong"}, "me", "535")
	send(Destination{SMTP: submission, Extensions: Extensions{TLS: tlsNone}}, "me", "530")
	send(Destination{SMTP: relay}, "a spammer", errRefused.Error())
}

// firing returns the active alerts of an Alertmanager, once that replies.
func firing(t *testing.T, url string) (list []string) {
	reply, err := http.Get(url + alertmanagerPath)
	for began := time.Now(); err != nil && time.Since(began) < time.Minute; reply, err = http.Get(url + alertmanagerPath) {
		time.Sleep(50 * time.Millisecond)
	}
	must(t, err)
	defer reply.Body.Close()
	var alerts []struct{ Labels map[string]string }
	must(t, json.NewDecoder(reply.Body).Decode(&alerts))
	for _, a := range alerts {
		list = append(list, a.Labels["subject"]+" "+a.Labels["severity"])
	}
	slices.Sort(list)
	return list
}

func TestAlertsReachAlertmanager(t *testing.T) {
	const program = "prometheus-alertmanager"
	need(t, program)
	dir, address := t.TempDir(), testport.Loopback(t)
	url := "http://" + address
	must(t, os.WriteFile(dir+"/config", []byte("route: {receiver: none}\nreceivers: [{name: none}]\n"), 0o600))
	start := func() (stop func()) {
		c := exec.Command(program, "--config.file", dir+"/config", "--storage.path", dir, "--web.listen-address", address, "--cluster.listen-address=")
		must(t, c.Start())
		stop = func() {
			_ = c.Process.Kill()
			_ = c.Wait()
		}
		t.Cleanup(stop)
		expect(t, firing(t, url))
		return stop
	}
	w := NewWatcher(new(memoryStore), slog.New(slog.DiscardHandler))
	w.patience = time.Minute
	o := &Observation{Origin: Origin{FSName: "fs"}, Now: time.Now().Add(-time.Hour), Findings: fullOSTs(2)}
	later := func() []string {
		for range 5 {
			w.Step(t.Context(), o, Destinations{{Name: "manager", Webhook: url, Extensions: Extensions{Format: formatAlertmanager}}})
			o.Now = o.Now.Add(beginAfter)
		}
		return firing(t, url)
	}
	stop := start()
	expect(t, later(), "OST0 warning", "OST1 warning")
	o.Findings[0].Severity = admin.Critical
	expect(t, later(), "OST0 critical", "OST1 warning")
	stop()
	start()
	expect(t, later(), "OST0 critical", "OST1 warning")
	o.Findings = nil
	expect(t, later())
}

func TestPrometheusRules(t *testing.T) {
	need(t, "promtool")
	runProgram(t, "", "promtool", "test", "rules", "testdata/rules.yaml")
}
