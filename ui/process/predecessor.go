package process

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/strakefs/strake/ui/param"
)

// checkSameNode refuses a restart that would make the mounts another node. A predecessor of release 0.3.0 leaves no credential, so this
// worker has read the host's file, which a mount with another token may have replaced. name is that in the file, and empty without TLS.
func (p *Process) checkSameNode(ctx context.Context, name string) error {
	if name == "" || p.worker.Credential != nil {
		return nil
	}
	running, err := predecessorName(ctx, p.worker.PID)
	if err != nil {
		return fmt.Errorf("the running client does not tell which node it is (%w): unmount and mount again", err)
	}
	if running != name {
		return fmt.Errorf("the mount is node %s, but the certificate in %s has been replaced by that of node %s: "+
			"unmount, and mount again with a token", running, p.cfg.CertDir, name)
	}
	return nil
}

// predecessorName asks the parameter socket of a supervisor's serving worker for the name in its certificate.
func predecessorName(ctx context.Context, supervisor int) (string, error) {
	err := errors.New("it has no parameter socket")
	for _, path := range param.Sockets(param.Folders()) {
		if !strings.Contains(filepath.Base(path), "-"+strconv.Itoa(supervisor)) {
			continue
		}
		var name string
		if name, err = nodeNameAt(ctx, path, supervisor); err == nil {
			return name, nil
		}
	}
	return "", err
}

func nodeNameAt(ctx context.Context, path string, supervisor int) (string, error) {
	worker, err := param.Dial(ctx, path)
	if err != nil {
		return "", err
	}
	defer worker.Close()
	nodes, err := worker.Get("auth.node", false)
	if err != nil {
		return "", err
	}
	if worker.PID != supervisor || len(nodes) != 1 {
		return "", fmt.Errorf("%s is another process's socket", path)
	}
	return strings.TrimSpace(nodes[0].Text), nil
}
