package env

import (
	"fmt"

	"nsqraft/internal/admin/localcluster"
)

// proxies implements network with TCP proxies, for a cluster on loopback.
type proxies struct {
	cluster *localcluster.Cluster
	stock   bool
}

func (n proxies) missing(k Kind) string {
	switch k {
	case Unreach:
		return ""
	case CutOff:
		return "partitioning an nsqd requires --env=netns"
	case Loss, Reorder:
		return "packet faults require --env=netns"
	}
	if n.stock {
		return "upstream nsqlookupds do not connect to each other"
	}
	return ""
}

func (n proxies) set(all map[path]effect) error {
	shapes := make(map[localcluster.Link]localcluster.Shape)
	for p, e := range all {
		if e.Loss > 0 || e.Reorder > 0 {
			return fmt.Errorf("link from %s to %s: a TCP proxy cannot drop or reorder packets", p.From, p.To)
		}
		shape := localcluster.Shape{Cut: e.Cut, NoConnections: e.NoConnections, Delay: e.Delay, Jitter: e.Jitter, Rate: e.Rate}
		if e.NoLarge {
			shape.HoldFrom = largePacket
		}
		shapes[linkOf(p)] = shape
	}
	n.cluster.Shape(shapes)
	return nil
}

func (n proxies) counts(p path) counts {
	t := n.cluster.Traffic(linkOf(p))
	return counts{Passed: t.Passed, Late: t.Late, Stopped: t.Stopped, Bytes: t.Bytes}
}

func (n proxies) close() error { return nil }

func linkOf(p path) localcluster.Link {
	name := func(end string) string {
		if end == clients {
			return localcluster.Clients
		}
		return end
	}
	return localcluster.Link{From: name(p.From), To: name(p.To)}
}
