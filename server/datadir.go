package server

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/strakefs/strake/server/internal/replica"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// savePaths are where this node may keep the configuration.
func (n *Node) savePaths() (paths []string) {
	for _, dir := range n.SoundDirs() {
		paths = append(paths, filepath.Join(dir, "config"))
	}
	return paths
}

// checkFolders refuses a data folder that cannot be ours before anything is made or opened.
func (n *Node) checkFolders(ctx context.Context) error {
	if base := n.o.Config.Base; base != "" {
		if err := checkBase(base); err != nil {
			return err
		}
	}
	n.replicaUnavailable = n.checkReplicaDisk()
	if n.o.Config.MDTs() > 0 && n.replicaUnavailable == nil {
		if err := n.checkMDTFolder(n.o.Config.Targets[0].Dir); err != nil {
			return err
		}
	}
	return n.examineOSTs(ctx)
}

func (n *Node) checkMDTFolder(dir string) error {
	_, err := os.Stat(filepath.Join(dir, replica.DirName))
	if err == nil && !n.o.Config.HostMGS {
		return fmt.Errorf("%s is a replica: add --replica", dir)
	}
	if !n.o.Config.HostMGS && !boltdev.IsDataDir(dir) {
		return fmt.Errorf("the file system at --mgs has its MDT already: add --replica to keep a copy of it in %s", dir)
	}
	if err == nil || n.o.Config.Replica { // Its group knows what to do with damage.
		return nil
	}
	return boltdev.Check(n.checkOptions(dir, store.KindMDT))
}

func (n *Node) checkOptions(dir string, kind store.TargetKind) boltdev.Options {
	return boltdev.Options{Dir: dir, Upgrade: true, Label: store.Label{FSName: n.o.Config.FSName, Kind: kind}}
}

// checkBase refuses a base folder that holds something else than targets.
func checkBase(dir string) error {
	names, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("data folder %s: %w", dir, err)
	}
	for _, e := range names {
		n := e.Name()
		target := strings.HasPrefix(n, "mdt") || strings.HasPrefix(n, "ost")
		if !target && n != "lost+found" {
			return fmt.Errorf("data folder %s: %w: it holds %q (give an empty folder)", dir, boltdev.ErrForeign, n)
		}
	}
	return nil
}

func (n *Node) deviceOptions(dir string, kind store.TargetKind, specs []store.Spec) boltdev.Options {
	uuid := newUUID()
	o := boltdev.Options{
		Dir: dir, Specs: specs, Upgrade: true, Log: n.log, Stats: n.o.Stats, StatsClass: "osd-strake", StatsName: hex.EncodeToString(uuid[:]),
		Label: store.Label{FSName: n.o.Config.FSName, Kind: kind, Index: -1, UUID: hex.EncodeToString(uuid[:])},
	}
	n.failDevice(&o)
	return o
}

// openDevice opens a data directory, formatted first if it is new.
func (n *Node) openDevice(dir string, kind store.TargetKind, specs []store.Spec) (*boltdev.Device, error) {
	dev, err := boltdev.Open(n.deviceOptions(dir, kind, specs))
	if err == nil && dev.Upgraded() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.upgraded = append(n.upgraded, dir)
	}
	return dev, err
}
