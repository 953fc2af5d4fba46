package replica

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/base/atomicfile"
	"github.com/strakefs/strake/server/internal/raftlog"
	"github.com/strakefs/strake/store"
)

// DirName is that of the directory that a replica has in the MDT's data directory.
const DirName = "replica"

// identityNames are two files with the same content: the crc32c of the JSON in 8 hexadecimal digits, a line feed, and the JSON.
var identityNames = [...]string{"identity", "identity.copy"}

// identity is what a replica needs to come back by itself after the loss of its log or its tables.
type identity struct {
	ID   memberID `json:"id"`
	Name string   `json:"name"`
	// Group is drawn at the founding: a restored MDT has the label and the secret of the group that it was backed up from.
	Group string `json:"group"`
	// Label is the MDT's.
	Label store.Label `json:"label"`
	// Secret is the key of the file system's authority.
	Secret []byte `json:"secret"`
	// Members and Forced follow the state.
	Members []member `json:"members"`
	Forced  uint64   `json:"forced,omitempty"`
	// LogLost says that the replica must join again, under a new number.
	LogLost bool `json:"log_lost,omitempty"`
	Removed bool `json:"removed,omitempty"`
	// Cause is why the log is lost. Unnamed says that the group may still change the name.
	Cause   string `json:"cause,omitempty"`
	Unnamed bool   `json:"unnamed,omitempty"`
	// Forked says that the tables have commits that the log did not make.
	Forked bool `json:"forked,omitempty"`
}

// readIdentity returns one with the number 0 if the directory has none.
func readIdentity(dir string) (id identity, err error) {
	for _, name := range identityNames {
		b, bad := os.ReadFile(filepath.Join(dir, name))
		sum, text, _ := bytes.Cut(b, []byte("\n"))
		switch {
		case errors.Is(bad, os.ErrNotExist), errors.Is(bad, unix.ENOTDIR):
		case bad != nil:
			err = bad
		case string(sum) == fmt.Sprintf("%08x", wire.Sum(text)) && json.Unmarshal(text, &id) == nil:
			return id, nil
		default:
			err = fmt.Errorf("%s is damaged: remove %s, and %s", filepath.Join(dir, name), dir, joinAdvice)
		}
	}
	return identity{}, err
}

const joinAdvice = "join with --role=mds (and any other roles) --replica --mgs HOST --token TOKEN, " +
	"where HOST is another replica and TOKEN comes from strake token create --role mds"

// supersededName is a file that keeps the replica from starting, and says why.
const supersededName = "superseded"

var errSuperseded = errors.New("its group is superseded")

func checkSuperseded(dir string) error {
	if why, err := os.ReadFile(filepath.Join(dir, supersededName)); err == nil {
		return fmt.Errorf("%s: %w: %s", filepath.Dir(dir), errSuperseded, why)
	}
	return nil
}

func (id *identity) save(dir string) error {
	text := encode(id)
	return atomicfile.WriteExclusive(dir, fmt.Appendf(nil, "%08x\n%s", wire.Sum(text), text), identityNames[:]...)
}

func syncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// makeDir makes a directory and those above it, durably.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := makeDir(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	return syncDir(filepath.Dir(dir))
}

// lockDir makes the directory if it is missing, and locks it for this process.
func lockDir(dir string) (*os.File, error) {
	if err := makeDir(dir); err != nil {
		return nil, err
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("%s is in use by another process: stop that first (%w)", filepath.Dir(dir), err), f.Close())
	}
	return f, nil
}

// Inspection is what the directory of a stopped replica says of it.
type Inspection struct {
	// Node is empty if the directory is no replica's.
	Node    string
	Members []string
	Removed bool
	// Logged is the newest transno in the log, committed or not. A database with a lower one lacks changes that may have been fsynced.
	Logged store.Transno
}

// Inspect reads the data directory of an MDT that does not run, and changes nothing. With a damaged log, all but Logged is valid.
func Inspect(dataDir string) (Inspection, error) {
	dir := filepath.Join(dataDir, DirName)
	id, err := readIdentity(dir)
	if id.ID == 0 {
		return Inspection{}, err
	}
	s := state{Members: id.Members}
	log, err := raftlog.OpenToRead(dir)
	if err == nil {
		defer log.Close()
		s, err = finalState(log)
	}
	in := Inspection{Node: id.Name, Removed: id.Removed, Logged: s.Transno}
	for _, m := range s.Members {
		in.Members = append(in.Members, m.Name)
	}
	return in, err
}
