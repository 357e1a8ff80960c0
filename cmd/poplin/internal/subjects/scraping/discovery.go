package scraping

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// patience is how long a daemon that has heard from no peer since its start
// refuses to list targets. After that it takes the peers for dead.
const patience = 2 * time.Minute

// maxLists limits the lists that are in memory at once. Further requests wait.
const maxLists = 4

// Source is what a daemon knows about the cluster.
type Source struct {
	LastRound func() round.Snapshot
	Pods      func(api.ListQuery) (api.Pods, error)
	Started   time.Time
	// Address is as in Options.
	Address string
}

// NewDiscovery returns the handler of /discovery/pods and /discovery/nodes.
func NewDiscovery(s Source) http.Handler {
	mux := http.NewServeMux()
	slots := make(chan struct{}, maxLists)
	handle := func(path string, list func(round.Snapshot, query) ([]group, error), parameters ...string) {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) {
			select {
			case slots <- struct{}{}:
				defer func() { <-slots }()
			case <-r.Context().Done():
				return
			}

			q, err := parseQuery(r.URL.RawQuery, parameters)
			if err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
				return
			}

			// Prometheus keeps its targets after an error, but drops those that a list lacks.
			snap := s.LastRound()
			if err := s.checkInformed(snap); err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			}

			groups, err := list(snap, q)
			reply(w, groups, err)
		})
	}

	handle("/discovery/pods", s.podTargets, "service", "namespace", "labelSelector", "node", "port", "family")
	handle("/discovery/nodes", s.nodeTargets, "labelSelector", "port", "family")
	return mux
}

// checkInformed returns an error while the daemon does not know the rest of the cluster.
func (s Source) checkInformed(snap round.Snapshot) error {
	in := snap.Inputs
	if in.Revision == nil {
		return errors.New("this node is not configured yet")
	}
	if !in.Members.Joined {
		return errors.New("this node has not joined gossip yet")
	}

	isSilent := false
	for _, peer := range snap.Result.View.Peers {
		if round.IsExternal(in.Revision.Config, peer.Name) {
			continue
		}
		if member := in.Members.Peer(peer.Name); member != nil && (member.State == record.Alive || !member.LastSeen.IsZero()) {
			return nil
		}
		isSilent = true
	}

	if isSilent && time.Since(s.Started) < patience {
		return errors.New("this node has not heard from another node yet")
	}
	return nil
}

func reply(w http.ResponseWriter, groups []group, err error) {
	switch {
	case errors.As(err, new(*api.UnknownError)):
		http.Error(w, err.Error(), http.StatusNotFound)
	case errors.As(err, new(*api.QueryError)):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(append([]group{}, groups...)) // fails only if the client has left
	}
}

// query selects targets. Its zero value selects all.
type query struct {
	api.ListQuery
	service schema.Name
	port    schema.PortRef
	family  *schema.Family // nil: that of the first address
}

var portName = regexp.MustCompile(`^[a-z0-9-]*[a-z][a-z0-9-]*$`)

// parseQuery parses the query of a URL. It refuses unknown parameters, because
// a misspelt one would select too much.
func parseQuery(text string, parameters []string) (query, error) {
	values, err := url.ParseQuery(text)
	if err != nil {
		return query{}, fmt.Errorf("invalid query: %w", err)
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if !slices.Contains(parameters, key) {
			return query{}, fmt.Errorf("unknown parameter %.40q: use %s", key, strings.Join(parameters, ", "))
		}
		if len(values[key]) > 1 || values.Get(key) == "" {
			return query{}, fmt.Errorf("the parameter %s needs exactly one value", key)
		}
	}

	q := query{ListQuery: api.ListQuery{Namespace: values.Get("namespace"), Node: values.Get("node"), Selector: values.Get("labelSelector")}}
	if err := q.setService(values.Get("service")); err != nil {
		return query{}, err
	}

	port := values.Get("port")
	if number, err := strconv.ParseUint(port, 10, 16); err == nil && number > 0 {
		q.port.Number = uint16(number)
	} else if q.port.Name = port; port != "" && !portName.MatchString(port) {
		return query{}, fmt.Errorf("port %.40q is neither a number from 1 to 65535 nor the name of a port", port)
	}

	switch family := values.Get("family"); strings.ToLower(family) {
	case "":
	case "ipv4":
		q.family = new(schema.IPv4)
	case "ipv6":
		q.family = new(schema.IPv6)
	default:
		return query{}, fmt.Errorf("family %.40q is neither ipv4 nor ipv6", family)
	}
	return q, nil
}

// setService selects the pods of a Service, given as NAME or NAMESPACE/NAME.
func (q *query) setService(text string) error {
	if text == "" {
		return nil
	}

	namespace, name, hasNamespace := strings.Cut(text, "/")
	switch {
	case !hasNamespace && q.Namespace == "":
		namespace, name = "default", text
	case !hasNamespace:
		namespace, name = q.Namespace, text
	case namespace == "" || name == "":
		return errors.New("service must be NAME or NAMESPACE/NAME")
	case q.Namespace != "" && q.Namespace != namespace:
		return errors.New("the parameters service and namespace name different namespaces")
	}

	q.Namespace = namespace
	q.service = schema.Name{Namespace: namespace, Name: name}
	return nil
}
