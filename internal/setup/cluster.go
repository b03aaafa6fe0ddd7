package setup

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/hostport"
)

// maxKeysFile is far more than the few lines of a file with cluster keys.
const maxKeysFile = 64 << 10

// planCluster checks the flags for a cluster.
func (p *proxySetup) planCluster() error {
	if len(p.Join) == 0 {
		if p.NewCluster || p.KeySource != "" || p.NodeName != "" || p.NodeAddress != "" {
			return errors.New("a cluster needs --join with the addresses of all nodes, such as --join 192.0.2.11,192.0.2.12")
		}
		return nil
	}
	for i, address := range p.Join {
		p.Join[i] = strings.TrimSpace(address)
		if p.Join[i] == "" || strings.ContainsAny(p.Join[i], " /") {
			return fmt.Errorf("--join: %q is not a host or host:port; separate the nodes by commas", address)
		}
	}
	if p.NodeName == "" {
		machine, _ := os.Hostname() // CheckName refuses an empty name
		p.NodeName = strings.ToLower(machine)
	}
	if err := cluster.CheckName(p.NodeName); err != nil {
		return fmt.Errorf("%w; choose another name by --node-name", err)
	}
	if err := p.planNodeAddress(); err != nil {
		return err
	}
	hasNames := slices.ContainsFunc(p.Join, func(address string) bool { return !isIPAddress(hostport.Host(address)) })
	if p.Gossip == "" && !hasNames {
		p.warnf("this machine has none of the addresses of --join: add its own; " +
			"behind NAT, set cluster.advertise_gossip in the configuration")
	}
	return p.planClusterKey()
}

// planNodeAddress chooses the address at which the other nodes reach this one. Left to itself, a
// node with several networks might advertise the wrong one, such as a bridge for containers.
func (p *proxySetup) planNodeAddress() error {
	if p.NodeAddress == "" {
		own := slices.DeleteFunc(slices.Clone(p.Join), func(address string) bool { return !isLocalAddress(hostport.Host(address)) })
		if len(own) > 1 {
			return fmt.Errorf("this machine has several addresses of --join: choose one of %s by --node-address", strings.Join(own, ", "))
		}
		if len(own) == 0 {
			return nil
		}
		p.NodeAddress = own[0]
	}
	host := hostport.Host(p.NodeAddress)
	if !isLocalAddress(host) {
		return fmt.Errorf("--node-address: %s is not an IP address of this machine; "+
			"behind NAT, set cluster.advertise_gossip in the configuration instead", host)
	}
	if hostport.Port(p.NodeAddress) == "" {
		p.NodeAddress = net.JoinHostPort(host, hostport.Port(config.Default().Cluster.Gossip))
	}
	gossip, err := netip.ParseAddrPort(p.NodeAddress)
	if err != nil {
		return fmt.Errorf("the address of this node: %w", err)
	}
	p.Gossip = gossip.String()
	p.Stream = netip.AddrPortFrom(gossip.Addr(), gossip.Port()+1).String() // as with the default ports
	return nil
}

func isIPAddress(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// planClusterKey creates or copies the cluster key. A key is created only on request: a further
// node with a key of its own would form a second cluster.
func (p *proxySetup) planClusterKey() error {
	p.KeysFile = filepath.Join(p.Data, config.Default().Cluster.KeysFile)
	switch {
	case p.KeySource != "":
		keys, err := p.readKeysFile(p.KeySource)
		if err != nil {
			return fmt.Errorf("--cluster-key: %w\nCopy cluster.keys from the data directory of the first node", err)
		}
		p.files = append(p.files, setupFile{p.KeysFile, keys})
	case exists(p.KeysFile):
		if _, err := p.readKeysFile(p.KeysFile); err != nil {
			return fmt.Errorf("%w\nRemove this file, or replace it by --cluster-key", err)
		}
	case p.NewCluster:
		p.files = append(p.files, setupFile{p.KeysFile, []byte(cluster.NewKey().String() + "\n")})
	default:
		return errors.New("all nodes need the same cluster key: add --new-cluster on the first node, " +
			"and on the others --cluster-key with a copy of its cluster.keys")
	}
	return nil
}

// readKeysFile returns the content of a valid file with cluster keys.
func (p *proxySetup) readKeysFile(path string) ([]byte, error) {
	in, err := p.env.Open(path)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	content, err := io.ReadAll(io.LimitReader(in, maxKeysFile))
	if err != nil {
		return nil, err
	}
	if _, err := cluster.ParseKeys(content); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return content, nil
}
