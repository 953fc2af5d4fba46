package doctor

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/mounttab"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/ui/param"
)

const diagLong = `diag packs what a bug report needs of this host into a .tar.gz of plain text: the doctor's findings; parameters, events and stacks of
each process; configuration; the ends of the logs; and figures of the kernel. Run it as root, while the trouble lasts, on each node concerned.

Tokens, keys, passwords, databases and the content of files are left out. Host names, addresses, user ids, job names and the file names that a
log mentions are in it: read it before you hand it on. Nothing is sent anywhere.`

// NewDiagCommand returns the diag command. version is this binary's.
func NewDiagCommand(version string) *cobra.Command {
	b, path := &bundle{exam: exam{version: version}}, ""
	c := &cobra.Command{
		Use: "diag [-o FILE]", Short: "pack what a bug report needs, without secrets", Long: diagLong, Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			host, _ := os.Hostname()
			b.name = "strake-diag-" + host + time.Now().UTC().Format("-20060102-150405")
			switch path {
			case "-":
				return b.write(c.Context(), c.OutOrStdout())
			case "":
				path = b.name + ".tar.gz"
			}
			f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
			if err != nil {
				return fmt.Errorf("diag: %w; name another file with -o", err)
			}
			if err := errors.Join(b.write(c.Context(), f), f.Close()); err != nil {
				return errors.Join(fmt.Errorf("diag: %w", err), os.Remove(path))
			}
			_, err = fmt.Fprintln(c.OutOrStdout(), path)
			return err
		},
	}
	b.addFlags(c)
	c.Flags().StringVarP(&path, "output", "o", "", "the new `file`, - for the output (default strake-diag-HOST-TIME.tar.gz)")
	c.Flags().StringArrayVar(&b.logs, "log", nil, "take the end of this `file` too: the log of a node that was started by hand")
	return c
}

const leftOut = "[left out]"

var (
	// secret is a join token, a dashboard's token, or PEM, also where the end of a log has cut its first line off.
	secret = regexp.MustCompile(`strake1_[\w.=+/-]+|\b[0-9a-f]{64}\b|(?s:-----BEGIN .*?(?:-----END [A-Z ]+-----|$))|(?:[A-Za-z0-9+/=]+\n)+-----END [A-Z ]+-----`)
	// labelled is whatever stands behind a word that announces a secret.
	labelled = regexp.MustCompile(`(?i)((?:token|password|secret)(?:=|": ?)|--token +|bearer +)(?:"(?:[^"\\\n]|\\.)*"|[^\s,"]+)`)
)

// scrub takes secrets out of a text.
func scrub(text string) string {
	return secret.ReplaceAllString(labelled.ReplaceAllString(text, "${1}"+leftOut), leftOut)
}

// bundle is one run of diag.
type bundle struct {
	exam
	name string
	logs []string
	tar  *tar.Writer
	err  error // the first of writing
}

// add adds a file. What could not be had is said in it: half a bundle is better than none.
func (b *bundle) add(name, text string, missed error) {
	if missed != nil {
		text += "\nnot complete: " + missed.Error() + "\n"
	}
	text = scrub(text)
	if b.err == nil {
		b.err = b.tar.WriteHeader(&tar.Header{Name: filepath.Join(b.name, filepath.Clean("/"+name)), Mode: 0o600, Size: int64(len(text)),
			ModTime: time.Now().Truncate(time.Second)})
	}
	if b.err == nil {
		_, b.err = io.WriteString(b.tar, text)
	}
}

func (b *bundle) write(ctx context.Context, w io.Writer) error {
	zip := gzip.NewWriter(w)
	b.tar = tar.NewWriter(zip)
	b.add("version", fmt.Sprintf("strake %s %s %s, %d processors\n", b.version, runtime.Version(), runtime.GOARCH, runtime.NumCPU()), nil)
	b.eachProcess(ctx, b.addProcess)
	b.run(ctx)
	b.add("doctor", b.text(), nil)
	b.addHost()
	b.addLogs(ctx)
	return errors.Join(b.err, b.tar.Close(), zip.Close())
}

func (b *bundle) addProcess(socket string, p *param.Process, err error) {
	dir := "processes/" + strings.TrimSuffix(filepath.Base(socket), ".sock") + "/"
	if err != nil {
		b.add(dir+"parameters", "", err)
		return
	}
	for _, name := range []string{"cmdline", "status", "limits", "io"} {
		b.add(dir+name, strings.ReplaceAll(b.read(fmt.Sprintf("/proc/%d/%s", p.Worker, name)), "\x00", " ")+"\n", nil)
	}
	// Before the parameters: of a process that hangs, one of those may not answer.
	stacks, err := p.Set("process.stacks", "now")
	b.add(dir+"stacks", append(stacks, param.Node{})[0].Text, err)
	var text strings.Builder
	names, err := p.List("*", true)
	for i := 0; i < len(names) && err == nil; i++ {
		if strings.HasSuffix(names[i].Name, ".quota_slave.check") { // to read it is to read the whole target
			continue
		}
		var nodes []param.Node
		if nodes, err = p.Get(names[i].Name, false); len(nodes) == 1 && nodes[0].HasText {
			fmt.Fprintf(&text, "%s=%s\n", nodes[0].Name, nodes[0].Text)
		}
	}
	b.add(dir+"parameters", text.String(), err)
}

func (b *bundle) addHost() {
	for _, path := range []string{"/etc/os-release", "/proc/version", "/proc/meminfo", "/proc/loadavg", "/proc/diskstats", "/proc/net/dev",
		"/proc/net/snmp", "/proc/pressure/cpu", "/proc/pressure/io", "/proc/pressure/memory"} {
		b.add("host"+path, b.read(path)+"\n", nil)
	}
	// Other network file systems have passwords in their sources and options.
	var mounts strings.Builder
	for _, m := range mounttab.All() {
		if m.Type == mounttab.Strake || strings.HasPrefix(m.Source, "/dev/") {
			fmt.Fprintln(&mounts, m.Source, m.Dir, m.Type, strings.Join(m.Options, ","))
		}
	}
	for _, f := range b.fstab() {
		fmt.Fprintln(&mounts, "fstab:", strings.Join(f, " "))
	}
	b.add("host/mounts", mounts.String(), nil)
	// Keys, and not the text: comments may hold anything.
	for _, path := range b.configs {
		s, err := config.ReadFile(path)
		text := ""
		for _, k := range config.Keys() {
			for _, v := range s[k.Name].Values {
				text += fmt.Sprintf("%s=%q\n", k.Name, v)
			}
		}
		b.add("config/"+path, text, err)
	}
}

// tailBytes is how much of a log's end is taken.
const tailBytes = 1 << 20

func (b *bundle) addLogs(ctx context.Context) {
	found, _ := filepath.Glob(b.root + "/var/log/strake-*.log*")
	for _, path := range unique(append(found, b.logs...)) {
		text, err := tail(path)
		b.add("logs/"+path, text, err)
	}
	for name, args := range map[string][]string{
		"journal": {"journalctl", "--unit=strake@*", "--lines=5000", "--output=short-iso", "--all"},
		"kernel":  {"dmesg", "--level=emerg,alert,crit,err,warn"},
	} {
		limited, cancel := context.WithTimeout(ctx, probeTime)
		text, err := exec.CommandContext(limited, args[0], args[1:]...).CombinedOutput()
		cancel()
		b.add("logs/"+name, string(text), err)
	}
}

// tail is the last whole lines of a file: half a secret would not be known for one.
func tail(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	from, _ := f.Seek(-tailBytes, io.SeekEnd) // a shorter file stays at its start
	raw, err := io.ReadAll(io.LimitReader(f, tailBytes))
	text := string(raw)
	if from > 0 {
		_, text, _ = strings.Cut(text, "\n")
	}
	return text, err
}
