#!/usr/bin/env bash
# Defines the suites for the scripts that source it. CONTRIBUTING.md describes them.
#
# A Rust test belongs to `quick`, unless `#[ignore = "suite: NAME"]` names another suite. Tests that are scripts are
# listed here.

long_suites=(simulation random failures interop upgrades timing load packages)
suites=(quick system "${long_suites[@]}")

# Prints a suite's scripts: a name, then the command. $LEASEHOLD is the binary under test.
scripts_of() { # suite
    case $1 in
    system)
        echo 'browser npm --prefix cluster/console/web test -- bootstrap login leases'
        echo 'manual scripts/test/manual.sh "$LEASEHOLD"'
        echo 'fuzz scripts/test/fuzz.sh 20'
        echo 'setup scripts/test/setup.sh'
        ;;
    random) echo 'fuzz scripts/test/fuzz.sh 150' ;;
    interop)
        echo 'alerts scripts/alerts/fire.sh "$LEASEHOLD"'
        echo 'browser npm --prefix cluster/console/web test'
        ;;
    packages) echo 'packages scripts/package/test.sh "$LEASEHOLD"' ;;
    esac
}

# Installs and builds what a suite needs besides the tests themselves, so that no build runs beside a test.
prepare() { # suite
    case $1 in
    system)
        scripts/build/setup.sh namespaces
        scripts/build/setup.sh browser
        scripts/test/fuzz.sh build
        ;;
    random)
        scripts/build/setup.sh namespaces
        scripts/test/fuzz.sh build
        ;;
    failures)
        scripts/build/setup.sh namespaces
        scripts/build/setup.sh guest
        ;;
    timing) scripts/build/setup.sh namespaces ;;
    load)
        scripts/build/setup.sh namespaces
        scripts/package/binary.sh
        ;;
    interop)
        scripts/build/setup.sh interop
        scripts/build/setup.sh migration
        scripts/build/setup.sh browser
        scripts/test/s3-server.sh >/dev/null
        ;;
    upgrades) for release in 0.1.0 0.2.0 0.3.0 0.4.0 latest; do scripts/test/released-binary.sh $release; done ;;
    packages)
        scripts/build/setup.sh package-test
        scripts/package/binary.sh
        ;;
    esac
}

needs_root() { # suite
    [[ $1 != quick && $1 != simulation && $1 != upgrades ]]
}

# These tests get a real disk, and the machine to themselves. The browser and its cluster need more than a core, so on two
# cores they would starve the clusters of other tests.
runs_alone() { # test
    [[ $1 =~ (^|::)(timing|durability):: || $1 = packages || $1 = browser ]]
}
