#!/usr/bin/env bash
# test-alpine.sh COMPAT_IMAGE checks that health checks, wait loops and user management behave as
# they do on Alpine Linux, the base of upstream NSQ's image. It runs them in the Compose project
# test-alpine.yaml, together with a real nsqd, and reports every check that fails.
set -euo pipefail
cd "$(dirname "$0")"
source ../lib.sh
export IMAGE=$1 CERTS
CERTS=$(mktemp -d)
find_compose
project=nsqraft-alpine-$$
compose=(timeout 120 "${compose[@]}" --project-name "$project" --file test-alpine.yaml)
clean_up() {
    "${compose[@]}" down --volumes --timeout 1 >/dev/null 2>&1 || say "could not remove the containers of $project"
    docker ps --all --quiet --filter "label=$project" | xargs -r docker rm --force >/dev/null # left by a timeout
    rm -rf "$CERTS"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

failures=0
fail() {
    say "FAILED: $*" >&2
    failures=$((failures + 1))
}
# expect STATUS PATTERN COMMAND... checks the exit status of a command, and matches its standard
# output and standard error with a shell pattern.
expect() {
    local want=$1 pattern=$2 status=0 output
    shift 2
    output=$(timeout 30 "$@" 2>&1) || status=$?
    [[ $status == "$want" && $output == $pattern ]] ||
        fail "${*: -1}: got status $status and '${output:0:300}', want status $want and '$pattern'"
}
# The following functions take STATUS PATTERN SCRIPT. on_nsqd and on_client run the script in that
# service. alone runs it in a new container, with any further arguments as flags of "docker run".
on_nsqd() { expect "$1" "$2" docker exec "$nsqd" sh -c "$3"; }
on_client() { expect "$1" "$2" docker exec "$client" sh -c "$3"; }
alone() { expect "$1" "$2" docker run --rm --network none --label "$project" "${@:4}" "$IMAGE" sh -c "$3"; }
container() { docker ps --all --quiet --filter "label=com.docker.compose.project=$project" --filter "label=com.docker.compose.service=$1"; }
# reaches SERVICE FIELD VALUE waits until a field of the container's state has that value.
reaches() {
    local end=$((SECONDS + 30)) id value
    id=$(container "$1")
    until value=$(docker inspect --format "{{.State.$2}}" "$id") && [[ $value == "$3" ]]; do
        ((SECONDS < end)) || { fail "$2 of the service $1 is $value, want $3" && return; }
        sleep 0.2
    done
}

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=nsqd -addext subjectAltName=DNS:nsqd,IP:127.0.0.1 \
    -keyout "$CERTS/key.pem" -out "$CERTS/cert.pem" 2>/dev/null
chmod -R a+rX "$CERTS"

say "checking wait loops and Compose health checks"
output=$("${compose[@]}" up -d client waiter 2>&1) || die "compose up: $output"
client=$(container client)
on_client 1 "nc: bad address 'nsqd'" 'nc -z nsqd 4150'
on_client 2 '' 'getent hosts nsqd'
reaches waiter Status running
output=$("${compose[@]}" up -d nsqd nsqlookupd 2>&1) || die "compose up: $output"
nsqd=$(container nsqd)
reaches nsqd Health.Status healthy
reaches nsqlookupd Health.Status healthy
reaches waiter Status exited
reaches waiter ExitCode 0
on_client 0 'from the waiter' 'nsq_tail --topic=waited --nsqd-tcp-address=nsqd:4150 -n 1 2>/dev/null'
address=$(docker inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "$nsqd")

say "checking nc"
for host in 127.0.0.1 localhost nsqd "$address"; do
    on=on_client
    [[ $host != @(127.0.0.1|localhost) ]] || on=on_nsqd
    $on 0 '' "nc -z $host 4150"
    $on 0 "$host (*:4150) open" "nc -zv $host 4150"
    $on 0 '' "nc -z -w 2 $host 4150 && nc -w2 -z $host 4151 && nc $host 4150 -z"
    $on 1 '' "nc -z $host 4159"
    $on 1 '*' "nc -zv -w 2 $host 4159"
    $on 0 OK "wget -qO- http://$host:4151/ping"
    $on 1 "wget: can't connect to remote host*: Connection refused" "wget -qO- http://$host:4159/ping"
done
on_client 0 'HTTP/1.0 200 OK*OK' "(printf 'GET /ping HTTP/1.0\r\n\r\n'; sleep 0.5) | nc -w 5 nsqd 4151"
on_client 1 '' 'nc -z nsqd http'
on_client 143 '*' 'timeout 1 sh -c "until nc -z nsqd 4159; do sleep 0.1; done"'

say "checking wget"
url=http://nsqd:4151
for flags in '-T 2' -T2 --timeout=2 '--timeout 2' '-t 1' --tries=1 --no-verbose -nv '-Y off' '-U probe'; do
    on_client 0 OK "wget -q $flags -O- $url/ping"
done
# nsqd accepts only GET, which is the method of BusyBox's --spider but not of GNU wget's.
on_client 0 '' "wget -q --spider $url/ping && test ! -e ping"
on_client 0 '*remote file exists' "wget --no-verbose --tries=1 --spider $url/ping"
on_client 0 '  HTTP/1.1 200 OK*Content-Length: 2*' "wget -S -q -O /dev/null $url/ping"
on_client 0 OK "cd /tmp && wget -q $url/ping && cat ping"
on_client 0 'OK*"depth":1,*' "wget -qO- --post-data=hello '$url/pub?topic=posted' && wget -qO- '$url/stats?format=json&topic=posted'"
on_client 0 '' "wget -qO- --post-data '' '$url/topic/create?topic=created'"
on_client 0 '*X-Probe: one*X-Other: two*' 'nc -l -p 8080 -e sh -c "while read -r line && [ \${#line} -gt 1 ]; do echo \$line; done >/tmp/request
        printf \"HTTP/1.0 200 OK\r\n\r\n\"" >/dev/null 2>&1 &
    for try in $(seq 50); do wget -qO- --header "X-Probe: one" --header=X-Other:\ two http://localhost:8080/ 2>/dev/null && break; sleep 0.1; done
    cat /tmp/request'
on_client 1 'wget: server returned error: HTTP/1.1 404 Not Found' "wget -qO- $url/missing"
on_client 1 'wget: server returned error: HTTP/1.1 400 Bad Request' "wget -qO- --post-data=x $url/pub"
on_client 1 'wget: server returned error: HTTP/1.1 404 Not Found' "wget -q --spider $url/missing"
on_client 1 "wget: bad address 'missing:4151'" 'wget -qO- http://missing:4151/ping'

say "checking HTTPS"
on_client 0 OK 'wget -qO- --no-check-certificate https://nsqd:4152/ping'
on_client 1 '*unknown authority*' 'wget -qO- https://nsqd:4152/ping'
on_client 0 OK 'SSL_CERT_FILE=/certs/cert.pem wget -qO- https://nsqd:4152/ping'
on_nsqd 0 OK 'SSL_CERT_FILE=/certs/cert.pem wget -qO- https://127.0.0.1:4152/ping'
on_nsqd 1 '*not localhost*' 'SSL_CERT_FILE=/certs/cert.pem wget -qO- https://localhost:4152/ping'
on_client 0 OK 'cat /certs/cert.pem >>/etc/ssl/cert.pem && wget -qO- https://nsqd:4152/ping'
on_client 0 OK 'seq 80000 >/tmp/large && wget -qO- --post-file=/tmp/large "https://nsqd:4152/pub?topic=large"'
on_client 1 '*404 Not Found' 'wget -qO- https://nsqd:4152/missing'
on_client 0 '' 'test "$(grep -c "BEGIN CERTIFICATE" /etc/ssl/certs/ca-certificates.crt)" -gt 50'

say "checking an nsqd that hangs"
docker kill --signal STOP "$nsqd" >/dev/null
for flags in "-T 1 -O- $url/ping" "--timeout=1 --tries=1 --spider $url/ping" '-T 1 -O- https://nsqd:4152/ping'; do
    on_client 1 'wget: download timed out' "wget -q $flags"
done
on_client 0 '' 'while ps -o stat,comm | grep -q "^[^Z].*ssl_client"; do sleep 0.1; done'
on_client 0 '' "printf 'GET /ping HTTP/1.0\r\n\r\n' | nc -w 1 nsqd 4151"
on_client 143 '*' "timeout 1 wget -qO- $url/ping"
reaches nsqd Health.Status unhealthy
docker kill --signal CONT "$nsqd" >/dev/null
reaches nsqd Health.Status healthy

say "checking host names"
on_client 0 "*Name:*nsqd*Address: $address*" 'nslookup nsqd'
on_client 1 '*' 'nslookup missing'
# A query that Docker forwards would take 10 s to fail.
on_client 0 "$address  *nsqd  nsqd" 'timeout 9 getent hosts nsqd'
on_nsqd 0 "$address  *queue1.example.test  queue1.example.test queue1" 'getent hosts queue1'
on_client 0 "$address *STREAM nsqd*DGRAM  nsqd" 'getent ahostsv4 nsqd'
on_client 0 '127.0.0.1         localhost  localhost' 'getent hosts 127.0.0.1'
on_client 0 '*127.0.0.1       STREAM localhost*' 'getent ahosts localhost'
on_client 0 '*1 packets received*' 'ping -c 1 -W 5 nsqd'
on_nsqd 0 "$address" 'hostname -i'
on_nsqd 0 queue1.example.test 'hostname -f'
on_nsqd 0 queue1 'hostname -s'
on_nsqd 0 "*inet $address/*" 'ip -4 addr show eth0'
on_nsqd 0 '*:4150 *LISTEN*' 'netstat -tln'

say "checking processes"
on_nsqd 0 1 'pgrep nsqd'
on_nsqd 0 1 'pgrep -f "^/nsqd .*--tls-cert"'
on_nsqd 1 '' 'pgrep nsqadmin'
on_nsqd 0 1 'pidof nsqd'
on_nsqd 1 '' 'pidof nsqadmin'
on_nsqd 0 'PID   USER     TIME  COMMAND*    1 root * /nsqd --*' 'ps'
on_nsqd 0 '*1 root * /nsqd --*' 'ps aux | grep "[/]nsqd --" && ps -ef >/dev/null'
on_nsqd 0 '*1 nsqd*' 'ps -o pid,comm'
on_client 0 '' 'timeout 5 sleep 0.1 && sleep 0.1s && usleep 1000'
on_client 143 '*' 'timeout 0.2 sleep 20'
on_client 137 '*' 'timeout -s KILL 1 sleep 20'
on_client 1 '' 'pkill nsqadmin'
# The shell must prefer PATH to its own applets, so that a mounted or added program replaces one.
alone 0 replaced 'printf "#!/bin/sh\necho replaced" >/usr/local/bin/wget && chmod +x /usr/local/bin/wget && wget'
docker exec "$nsqd" pkill nsqd >/dev/null 2>&1 || true # the container's exit may kill pkill
reaches nsqd Status exited
reaches nsqd ExitCode 0

say "checking users"
# serve starts an nsqd in the current directory, publishes a message and prints its file's owner.
serve='nsqd 2>/dev/null & for try in $(seq 100); do nc -z localhost 4151 && break; sleep 0.1; done
    wget -qO /dev/null --post-data=m "localhost:4151/pub?topic=t" && kill $! && wait $! && stat -c %u:%g nsqd.dat'
alone 0 'uid=0(root) gid=0(root) groups=0(root),*10(wheel)* /root /data' 'echo $(id) $HOME $PWD'
alone 0 'uid=65534(nobody) gid=65534(nobody)* /' 'echo $(id) $HOME' --user nobody
alone 0 65534:65534 "cd /tmp; $serve" --user nobody:nobody
alone 0 65534:65533 "cd /var/tmp; $serve" --user nobody:nogroup
alone 0 1234:5678 "cd /tmp; $serve" --user 1234:5678
alone 0 'uid=1234 gid=0(root)*' id --user 1234
alone 0 'uid=405(guest) gid=100(users)*' id --user guest
alone 0 'uid=2(daemon) gid=2(daemon)*' id --user daemon
alone 1 '*Permission denied' 'touch /data/file' --user nobody
alone 1 '*Permission denied*' 'cat /etc/shadow' --user nobody
alone 1 'su: must be suid to work properly' 'su -c id' --user nobody
alone 0 65534:65534 'chown -R nobody:nobody /data && su -s /bin/sh nobody -c "$SERVE"' --env SERVE="$serve"
alone 1 'This account is not available' 'su nobody -c id'
alone 0 100:101 'addgroup -S nsq && adduser -S -G nsq nsq && chown nsq:nsq /data && su -s /bin/sh nsq -c "$SERVE"' --env SERVE="$serve"
alone 0 'uid=1000(app) gid=1000(app) groups=*82(www-data)* /home/app /usr/local/bin/nsqd' \
    'adduser -D -u 1000 app && addgroup app www-data && su - app -c "echo \$(id) \$PWD \$(which nsqd)"'
alone 2 '' 'adduser -D -H app && deluser app 2>/dev/null && getent passwd app'
alone 0 $'nobody:x:65534:65534:nobody:/:/sbin/nologin\nroot:x:0:0:root:/root:/bin/sh' 'getent passwd nobody 0'
alone 0 $'nogroup:x:65533\nwheel:x:10:root' 'getent group 65533 wheel'
alone 0 '' 'getent passwd | cmp - /etc/passwd'
alone 1 '*usage*' 'getent missing'

say "checking files and other commands"
alone 0 /usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin 'echo $PATH'
alone 0 '1777 1777 755 700' 'echo $(stat -c %a /tmp /var/tmp /data /root)'
alone 0 '' 'for dir in /home /mnt /opt /srv /var/lib /var/log /var/run /var/lock /var/cache /usr/local/share; do touch $dir/file || exit; done; test -e /run/file'
alone 0 '' 'for program in nsqd nsqlookupd nsqadmin nsq_stat nsq_tail nsq_to_file nsq_to_http nsq_to_nsq to_nsq; do
    for dir in / /bin/ /usr/local/bin/; do $dir$program --version >/dev/null || exit; done; done'
alone 0 '' 'for link in /bin/* /sbin/* /usr/bin/* /usr/sbin/*; do
    [ "$(readlink "$link")" != /bin/busybox ] || busybox --list | grep -qxF "${link##*/}" || echo "$link"; done'
alone 0 '3 b 2 aGk= 1970-01-02 1.5 é' 'set -o pipefail; name=nsqd-3; [[ $name == nsqd-* ]] && echo ${name##*-} $(echo a,b | cut -d, -f2) \
    $(echo 1 | awk "{print \$1+1}") $(printf hi | base64) $(/usr/bin/env date -u -d @86400 +%F) $(echo "scale=1; 3/2" | bc) $(echo é | rev)'
alone 0 content 'echo content >f && install -D -o nobody f d/f && tar -czf a.tgz d && rm -r d && tar -xzf a.tgz && flock lock nohup cat $(find d -user nobody -mmin -5)'
alone 0 '*run-parts /etc/periodic/daily*added' 'printf "#!/bin/sh\necho added" >/etc/periodic/daily/job && chmod +x /etc/periodic/daily/job &&
    crontab -l && run-parts /etc/periodic/daily'
alone 0 '*GNU GENERAL PUBLIC LICENSE*musl*/networking/wget.c' \
    'cd /usr/share/doc/busybox && head -n 20 LICENSE && cat musl-copyright && test -s busybox.sh && tar -tf busybox_*.orig.tar.* | grep /networking/wget.c$'

((failures == 0)) || die "$failures checks of the compatible image"
say "ok: the compatible image behaves like Alpine"
