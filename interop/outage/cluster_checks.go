package outage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// get returns the body of a response with status 200.
func (c *cluster) get(url string) ([]byte, error) {
	response, err := c.client.Get(url)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s: %s: %s", url, response.Status, body)
	}
	return body, err
}

func getJSON[T any](c *cluster, url string) (value T, err error) {
	body, err := c.get(url)
	if err == nil {
		err = json.Unmarshal(body, &value)
	}
	return value, err
}

func (m *machine) nsqdURL() string   { return "https://" + m.queue + ":4152" }
func (m *machine) memberURL() string { return "https://" + m.lookup + ":4161" }

// replication is an nsqd's response to GET /copies.
type replication struct {
	Own struct {
		Complete bool
		Problem  string
	}
	Kept []struct {
		Owner     string
		Connected bool
		Importing bool
		Messages  int
	}
}

// checkHealthy fails unless all daemons are ready and each nsqd is in sync with a replica.
func (c *cluster) checkHealthy() error { return c.checkInSync(c.machines) }

// checkInSync is checkHealthy for a cluster in which only the given machines run.
func (c *cluster) checkInSync(machines []*machine) error {
	connected := 0
	for _, m := range machines {
		if err := c.checkReady(m); err != nil {
			return err
		}
		state, err := getJSON[replication](c, m.nsqdURL()+"/copies")
		if err != nil {
			return err
		}
		if !state.Own.Complete {
			return fmt.Errorf("%s is not in sync: %s", m.queue, state.Own.Problem)
		}
		for _, kept := range state.Kept {
			if kept.Connected {
				connected++
			}
		}
	}
	// A primary that was frozen may not have noticed yet that its link is closed.
	if connected < len(machines) {
		return fmt.Errorf("the replicas have only %d connected primaries", connected)
	}
	return nil
}

func (c *cluster) checkReady(m *machine) error {
	_, err := c.get(m.nsqdURL() + "/readyz")
	if err == nil && m.member != nil {
		_, err = c.get(m.memberURL() + "/readyz")
	}
	return err
}

// checkFailedOver fails while another nsqd is connected to victim or has a copy of its messages.
func (c *cluster) checkFailedOver(victim *machine) error {
	for _, m := range c.machines {
		if m == victim {
			continue
		}
		state, err := getJSON[replication](c, m.nsqdURL()+"/copies")
		if err != nil {
			return err
		}
		for _, kept := range state.Kept {
			if kept.Owner == victim.queue+":4151" && (kept.Connected || kept.Messages > 0) {
				return fmt.Errorf("%s has the copy %+v", m.queue, kept)
			}
		}
	}
	return nil
}

// checkAwaited fails unless another nsqd has a copy of victim's messages, and has not begun a failover.
func (c *cluster) checkAwaited(victim *machine) error {
	for _, m := range c.machines {
		if m == victim {
			continue
		}
		state, err := getJSON[replication](c, m.nsqdURL()+"/copies")
		if err != nil {
			return err
		}
		for _, kept := range state.Kept {
			if kept.Owner == victim.queue+":4151" && kept.Messages > 0 && !kept.Importing {
				return nil
			}
		}
	}
	return fmt.Errorf("the messages of %s have not waited for its return", victim.queue)
}

// depths returns the number of queued messages on m in each topic that has a channel.
func (c *cluster) depths(m *machine) (map[string]int, error) {
	type stats struct {
		Topics []struct {
			Name     string `json:"topic_name"`
			Channels []struct{ Depth int }
		}
	}
	state, err := getJSON[stats](c, m.nsqdURL()+"/stats?format=json&include_clients=false")
	depths := make(map[string]int)
	for _, topic := range state.Topics {
		for _, channel := range topic.Channels {
			depths[topic.Name] += channel.Depth
		}
	}
	return depths, err
}

// checkBacklog fails unless m has at least as many of the application's messages as that has topics.
func (c *cluster) checkBacklog(m *machine) error {
	depths, err := c.depths(m)
	if err != nil {
		return err
	}
	depth := 0
	for topic := range topics {
		depth += depths[topicName(topic)]
	}
	if depth < topics {
		return fmt.Errorf("%s has only %d queued messages", m.queue, depth)
	}
	return nil
}

// checkDrained fails while any host has queued messages of the application.
func (c *cluster) checkDrained() error {
	for _, m := range c.machines {
		depths, err := c.depths(m)
		if err != nil {
			return err
		}
		for topic := range topics {
			if n := depths[topicName(topic)]; n > 0 {
				return fmt.Errorf("%s has %d messages left in %s", m.queue, n, topicName(topic))
			}
		}
	}
	return nil
}

// chooseVictim returns a machine whose member has the scenario's role.
func (c *cluster) chooseVictim() (*machine, error) {
	for _, m := range c.machines {
		state, err := getJSON[struct{ Role string }](c, m.memberURL()+"/cluster")
		if err != nil {
			return nil, err
		}
		if (state.Role == "leader") == c.Leader {
			return m, nil
		}
	}
	return nil, errors.New("the cluster has no leader")
}
