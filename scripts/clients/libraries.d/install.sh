# shellcheck shell=bash
# Builds the Python and TypeScript libraries for the scripts that use them. Sourced after common.sh.

libraries=${CARGO_TARGET_DIR:-$root/target}/libraries

# Runs `pip install` for the interpreter $1, which needs no pip of its own.
pip_install() {
    "$library_python" -m pip --python "$1" install --quiet --disable-pip-version-check "${@:2}"
}

# Sets `library_python` to an interpreter with the library and its development tools, and
# `library_wheel` to the wheel, which is built from the source distribution.
install_python_library() {
    local output
    python_environment "$libraries/python" "$root/client/python/requirements-dev.txt"
    library_python=$libraries/python/bin/python
    rm -rf "$libraries/dist"
    output=$("$library_python" -m build --no-isolation --outdir "$libraries/dist" "$root/client/python" 2>&1) ||
        die "cannot build the Python library: $output"
    library_wheel=$(echo "$libraries"/dist/*.whl)
    pip_install "$library_python" --no-deps --force-reinstall "$library_wheel"
}

# Copies the libraries' sources from the tree $1 to the new directory $2, since other scripts may be
# building them in the checkout.
copy_libraries() {
    rm -rf "$2"
    mkdir "$2"
    tar -C "$1" --exclude={node_modules,'*.tgz'} -c LICENSE proto/protos client/{python,typescript} | tar -C "$2" -x
}

# Runs `npm ci` in folder $1 if its lock file has changed.
npm_install() {
    if cmp -s "$1/package-lock.json" "$1/node_modules/.installed.json"; then return; fi
    need_node
    (cd "$1" && npm ci --silent --no-audit --no-fund) || skip "cannot install $1/package.json"
    cp "$1/package-lock.json" "$1/node_modules/.installed.json"
}

install_typescript_library() {
    npm_install "$root/client/typescript"
    (cd "$root/client/typescript" && npm run --silent build) || die 'cannot build the TypeScript library'
}
