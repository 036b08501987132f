# shellcheck shell=bash
# Compares authorization with Kafka's StandardAuthorizer. Sourced by kafka-diff, never run.

# Starts a Kafka with ACLs and a node with authorization on, and runs acls.py with the seeds in $1.
compare_acls() {
    local port sasl=SASL_PLAINTEXT password=acl-password user
    port=$(client_port 2)
    local kafka_addresses=127.0.0.1:$((port + 2)) own_addresses listeners
    own_addresses=$(addresses 3)
    listeners=PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$((port + 1)),IPV4://$kafka_addresses
    if "$python/bin/python" -c 'import socket; socket.socket(socket.AF_INET6).bind(("::1", 0))' 2>/dev/null; then
        listeners+=",IPV6://[::1]:$((port + 3))"
        kafka_addresses+=,::1:$((port + 3))
        own_addresses+=,::1:$((port + 4))
        place[1]="env HIGHWATER__KAFKA__LISTENERS__IPV6__BIND=[::1]:$((port + 4))"
    else
        say "no IPv6 on loopback: rules for IPv6 hosts are not compared"
    fi
    local login="org.apache.kafka.common.security.plain.PlainLoginModule required"
    for user in admin ada bob; do login+=" user_$user=\"$password\""; done
    install_kafka
    start_compared_kafka "$port" "listeners=$listeners" "log.dirs=$work/kafka-acls" \
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,IPV4:$sasl,IPV6:$sasl" \
        sasl.enabled.mechanisms=PLAIN \
        "listener.name.ipv4.plain.sasl.jaas.config=$login;" "listener.name.ipv6.plain.sasl.jaas.config=$login;" \
        authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer \
        'super.users=User:admin;User:ANONYMOUS'
    start_all
    wait_healthy
    echo "$password" >"$work/password"
    local cli=("$bin/broker-cli" --server "unix:$work/node1/admin.sock" --yes)
    "${cli[@]}" user add admin --new-password-file "$work/password" --may 'admin cluster' 2>/dev/null
    for user in ada bob; do "${cli[@]}" user add "$user" --new-password-file "$work/password" 2>/dev/null; done
    "${cli[@]}" auth on 2>/dev/null
    "$python/bin/python" -B "$root/scripts/kafka/diff.d/acls.py" "$kafka_addresses" "$own_addresses" "$1"
}
