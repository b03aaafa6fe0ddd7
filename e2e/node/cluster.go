package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
)

// meetTime is the time limit for nodes to find each other.
const meetTime = 2 * time.Minute

// StartCluster starts nodes in directories below dir, and returns when all know each other. The caller
// removes dir. Settings apply to every node; their section cluster needs only keys that differ from
// the defaults. A single node forms a cluster only if the settings enable it. After an error no node is
// running.
func StartCluster(ctx context.Context, binary, dir string, size int, settings Settings) (nodes []*Node, err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, Close(nodes))
			nodes = nil
		}
	}()
	gossip, stream := make([]string, size), make([]string, size)
	for i := range size {
		for _, addr := range []*string{&gossip[i], &stream[i]} {
			if *addr, err = testhost.FreeAddrOf(fmt.Sprintf("127.0.0.%d", i+2)); err != nil {
				return nodes, err
			}
		}
	}
	keys := filepath.Join(dir, "cluster.keys")
	formsCluster := size > 1 || settings["cluster"]["enabled"] == true
	for i := range size {
		name := fmt.Sprint("n", i+1)
		folder := filepath.Join(dir, name)
		if err := os.Mkdir(folder, 0o700); err != nil {
			return nodes, err
		}
		own := maps.Clone(settings)
		if formsCluster {
			own["cluster"] = map[string]any{"enabled": true, "name": name, "keys_file": keys, "gossip": gossip[i], "stream": stream[i], "join": gossip}
			maps.Copy(own["cluster"], settings["cluster"])
		}
		n, err := New(binary, folder, own)
		if err != nil {
			return nodes, err
		}
		if i == 0 && formsCluster {
			key, err := n.Run(ctx, "", "cluster", "keys", "new")
			if err != nil {
				return nodes, err
			}
			if err := os.WriteFile(keys, []byte(key), 0o600); err != nil {
				return nodes, err
			}
		}
		if err := n.Start(ctx); err != nil {
			return nodes, err
		}
		nodes = append(nodes, n)
	}
	return nodes, meet(ctx, nodes, settings["cluster"])
}

// meet waits until all nodes know each other, and are connected by streams if the settings include
// them.
func meet(ctx context.Context, nodes []*Node, cluster map[string]any) error {
	if len(nodes) == 1 {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, meetTime, errors.New("the nodes did not find each other"))
	defer cancel()
	met := "out+in"
	if lanes, ok := cluster["lanes"].([]string); ok && !slices.Contains(lanes, "streams") {
		met = "none"
	}
	for _, n := range nodes {
		for {
			out, err := n.Run(ctx, "", "cluster", "members")
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err != nil {
				return err
			}
			if strings.Count(out, met) == len(nodes)-1 {
				break
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
	return nil
}

// Close stops the nodes, beginning with the last.
func Close(nodes []*Node) error {
	var errs []error
	for _, n := range slices.Backward(nodes) {
		errs = append(errs, n.Close())
	}
	return errors.Join(errs...)
}
