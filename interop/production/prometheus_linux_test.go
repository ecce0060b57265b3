package production

import (
	"fmt"
	"regexp"

	"gopkg.in/yaml.v3"
)

// A scrapeJob has the settings of a Prometheus job that the manual uses.
type scrapeJob struct {
	Name   string `yaml:"job_name"`
	Scheme string `yaml:"scheme"`
	TLS    struct {
		CA          string `yaml:"ca_file"`
		Certificate string `yaml:"cert_file"`
		Key         string `yaml:"key_file"`
	} `yaml:"tls_config"`
	Groups []struct {
		Targets []string `yaml:"targets"`
	} `yaml:"static_configs"`
}

// prometheusTargets requests the metrics of each target in deploy/production/prometheus.yml with the settings of its job.
func prometheusTargets(s *site) {
	var config struct {
		Jobs []scrapeJob `yaml:"scrape_configs"`
	}
	text := regexp.MustCompile(`(lookup|queue)(\d\.example)`).ReplaceAllString(s.read("../deploy/production/prometheus.yml"), "nsq$2")
	must(s.t, yaml.Unmarshal([]byte(text), &config))
	var scrapes []expectation
	for _, job := range config.Jobs {
		for _, group := range job.Groups {
			for _, target := range group.Targets {
				command := fmt.Sprintf("cd tls && curl -sSf --cacert %s --cert %s --key %s %s://%s/metrics", job.TLS.CA, job.TLS.Certificate, job.TLS.Key, job.Scheme, target)
				scrapes = append(scrapes, expectation{command, "(?m)^" + job.Name + "_build_info"})
			}
		}
	}
	if len(scrapes) != 6 {
		s.t.Errorf("deploy/production/prometheus.yml has %d Prometheus targets, want the six daemons", len(scrapes))
	}
	s.machines["admin"].expect(true, scrapes)
}
