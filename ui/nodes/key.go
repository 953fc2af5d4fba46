package nodes

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/phrase"
)

const (
	rotateLong = `rotate makes new keys for certificates and capabilities. Each node that runs gets a new certificate within seconds, and jobs go on.
Tokens that were made before are void. The old keys are trusted until strake key retire.`

	retireLong = `retire ends the trust in the old keys, once every node has a new certificate and no mount needs them. Make a backup afterwards:
the nodes do not trust the keys in one from before rotate.`
)

// keyCommand is one run of strake key.
type keyCommand struct {
	home                *home
	wait, force, asJSON bool
}

// NewKeyCommand returns strake key.
func NewKeyCommand() *cobra.Command {
	k := &keyCommand{home: new(home)}
	verb := func(use, short, long, verb string) *cobra.Command {
		c := &cobra.Command{Use: use, Short: short, Long: long, Args: cobra.NoArgs, RunE: func(c *cobra.Command, _ []string) error { return k.run(c, verb) }}
		c.Flags().BoolVar(&k.asJSON, "json", false, "print the result as JSON")
		return c
	}
	retire := verb("retire", "end the trust in the old keys", retireLong, auth.VerbRetire)
	retire.Flags().BoolVar(&k.wait, "wait", false, "wait until every node and mount has the new keys")
	retire.Flags().BoolVar(&k.force, "force", false, "do not wait for nodes and mounts that lag, unless they are replicas")
	return group("key", "replace the file system's keys", k.home, verb("rotate", "make new keys, and hand them out", rotateLong, auth.VerbRotate),
		verb("status", "show which nodes and mounts lack the new keys", "", auth.VerbKeys), retire)
}

func (k *keyCommand) run(c *cobra.Command, verb string) error {
	out, err := k.ask(c, verb)
	if err != nil {
		return err
	}
	if len(out.Untold) > 0 {
		fmt.Fprintln(c.ErrOrStderr(), "these have not confirmed, and trust the old keys until they reach the MGS:", strings.Join(out.Untold, ", "))
	}
	if k.asJSON {
		return json.NewEncoder(c.OutOrStdout()).Encode(out.Keys)
	}
	_, err = fmt.Fprintln(c.OutOrStdout(), describeKeys(out.Keys, verb))
	return err
}

// ask sends the request. With --wait it asks until no node is behind, and tells each new obstacle.
func (k *keyCommand) ask(c *cobra.Command, verb string) (auth.Outcome, error) {
	for printed := ""; ; {
		out, err := k.home.order(c.Context(), auth.Order{Verb: verb, Force: k.force})
		if !k.wait || status.Of(err) != status.Again {
			return out, err
		}
		if err.Error() != printed {
			printed = err.Error()
			fmt.Fprintln(c.ErrOrStderr(), "waiting:", phrase.Printable(printed))
		}
		select {
		case <-time.After(askAgain):
		case <-c.Context().Done():
			return out, c.Context().Err()
		}
	}
}

func describeKeys(k *auth.KeyStatus, verb string) string {
	lines := []string{fmt.Sprintf("generation %d of the keys is in use (authority %s)", k.Generation, k.Authority)}
	if behind := slices.Concat(k.Replicas, k.Nodes); len(behind) > 0 && verb != auth.VerbRotate {
		lines = append(lines, "without the new keys: "+phrase.Printable(strings.Join(behind, ", ")))
		if !k.Rotating {
			lines = append(lines, "these catch up when they start, and need a new token if another rotation comes first")
		}
	}
	if len(k.Mounts) > 0 && verb != auth.VerbRotate {
		lines = append(lines, "mounts that still need the old keys: "+phrase.Printable(strings.Join(k.Mounts, ", ")))
	}
	switch {
	case k.Rotating:
		lines = append(lines, "the old keys are still trusted: finish with strake key retire --wait")
	case verb == auth.VerbRetire:
		lines = append(lines, "the old keys are retired: make a backup now, since the nodes do not trust the keys in one from before rotate")
	}
	return strings.Join(lines, "\n")
}
