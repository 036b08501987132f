// Prints the built package's public API as facts, for scripts/libraries.d/api.sh to compare.
//
// A value that the user supplies has one `accepts` fact for each alternative of its type, so the
// type can widen. A value that the user receives has one `is` fact, so its type cannot change.
import { readFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import ts from "typescript";

/** Whether the user supplies a value or receives it. */
type Direction = "in" | "out";

const root = resolve(__dirname, "..");
const manifest = JSON.parse(readFileSync(`${root}/package.json`, "utf8")) as {
  name: string;
  exports: Record<string, string | { default: string }>;
};
const entryPoints = Object.entries(manifest.exports)
  .map(([path, target]) => [path, typeof target === "string" ? target : target.default] as const)
  .filter(([, file]) => file.endsWith(".js"))
  .map(([path, file]) => ({
    name: manifest.name + path.slice(1),
    file: resolve(root, file.replace(/\.js$/, ".d.ts")),
  }));
const configFile = `${root}/tsconfig.json`;
const { config } = ts.readConfigFile(configFile, ts.sys.readFile);
const program = ts.createProgram(
  entryPoints.map(({ file }) => file),
  ts.parseJsonConfigFileContent(config, ts.sys, root, undefined, configFile).options,
);
const checker = program.getTypeChecker();

const facts = new Set<string>();
/** The name of each export. Other types of the package have no name that users can rely on. */
const exported = new Map<ts.Symbol, string>();
const described = { in: new Set<string>(), out: new Set<string>() };

function isOwn(symbol: ts.Symbol | undefined): boolean {
  const file = symbol?.declarations?.[0]?.getSourceFile().fileName;
  return file !== undefined && dirname(file) === `${root}/dist`;
}

/** Whether this package declares the members of `type`. */
function isOwnObject(type: ts.Type): boolean {
  if (type.isIntersection()) return type.types.some(isOwnObject);
  return (type.flags & ts.TypeFlags.Object) !== 0 && isOwn(type.getSymbol());
}

function isOptional(symbol: ts.Symbol): boolean {
  return (symbol.flags & ts.SymbolFlags.Optional) !== 0;
}

function alternatives(type: ts.Type): readonly ts.Type[] {
  return type.isUnion() ? type.types : [type];
}

function typeArguments(type: ts.Type): readonly ts.Type[] {
  const reference = type as ts.TypeReference;
  if (!(reference.objectFlags & ts.ObjectFlags.Reference)) return [];
  return checker.getTypeArguments(reference).slice(0, reference.target.typeParameters?.length ?? 0);
}

/** Returns the name of `type` if it is an exported class or interface. */
function exportedName(type: ts.Type): string | undefined {
  return type.symbol?.flags & ts.SymbolFlags.Type ? exported.get(type.symbol) : undefined;
}

/** Prints a type without the members of the package's own objects, which have their own facts. */
function print(type: ts.Type): string {
  if (type.isUnion()) return type.types.map(print).sort().join(" | ");
  const name = exportedName(type);
  if (name === undefined && isOwnObject(type)) {
    return type.getCallSignatures().length > 0 ? "function" : "object";
  }
  const parts = typeArguments(type).map(print);
  if (parts.length > 0) return `${name ?? type.symbol?.name ?? "Tuple"}<${parts.join(", ")}>`;
  return name ?? checker.typeToString(type, undefined, ts.TypeFormatFlags.NoTruncation);
}

function describeValue(subject: string, type: ts.Type, direction: Direction): void {
  if (direction === "out") facts.add(`${subject} is ${print(type)}`);
  else for (const option of alternatives(type)) facts.add(`${subject} accepts ${print(option)}`);
  describeParts(subject, type, direction);
}

/** Describes the package's own objects within `type`. */
function describeParts(subject: string, type: ts.Type, direction: Direction): void {
  const objects = alternatives(type).filter(isOwnObject);
  for (const object of objects) {
    if (exportedName(object) !== undefined) {
      describeExport(object.symbol, direction);
    } else {
      // The objects of a union differ in their required properties.
      const required = object.getProperties().filter((property) => !isOptional(property));
      const names = required.map(({ name }) => name).sort();
      const label = objects.length > 1 ? `{${names.join()}}` : "";
      describeMembers(subject + label, object, direction);
    }
  }
  for (const argument of alternatives(type).flatMap(typeArguments)) {
    describeParts(`${subject}[]`, argument, direction);
  }
}

function describeMembers(subject: string, type: ts.Type, direction: Direction): void {
  // A subject of its own, so that a type which users only received so far can become a parameter.
  const literal = `${subject}{}`;
  if (direction === "in") facts.add(`${literal} exists`);
  for (const property of type.getProperties().filter(isOwn)) {
    const declaration = property.declarations?.[0] as ts.NamedDeclaration;
    const modifiers = ts.getCombinedModifierFlags(declaration);
    const name = declaration.name?.getText() ?? property.name;
    const isHidden = modifiers & ts.ModifierFlags.NonPublicAccessibilityModifier;
    if (isHidden || name.startsWith("#")) continue;
    if (direction === "in" && !isOptional(property)) facts.add(`${literal} requires ${name}`);
    const isWritable = property.flags & (ts.SymbolFlags.Property | ts.SymbolFlags.SetAccessor);
    if (direction === "out" && isWritable && !(modifiers & ts.ModifierFlags.Readonly)) {
      facts.add(`${subject}.${name} is writable`);
    }
    describeValue(`${subject}.${name}`, checker.getTypeOfSymbol(property), direction);
  }
  describeSignatures(subject, type.getCallSignatures(), direction);
}

/** Overloads are numbered, so a new one goes last. */
function describeSignatures(
  name: string,
  signatures: readonly ts.Signature[],
  direction: Direction,
): void {
  signatures.forEach((signature, overload) => {
    const subject = overload === 0 ? name : `${name}#${overload + 1}`;
    facts.add(`${subject} exists`);
    describeTypeParameters(subject, signature.declaration);
    signature.parameters.forEach((parameter, position) => {
      const declaration = parameter.valueDeclaration as ts.ParameterDeclaration;
      if (direction === "out" && !declaration.questionToken && !declaration.dotDotDotToken) {
        facts.add(`${subject} requires (${position})`);
      }
      const type = checker.getTypeOfSymbol(parameter);
      describeValue(`${subject}(${position})`, type, direction === "in" ? "out" : "in");
    });
    describeValue(`${subject}()`, signature.getReturnType(), direction);
  });
}

function describeTypeParameters(subject: string, declaration: ts.Declaration | undefined): void {
  if (declaration === undefined) return;
  const parameters = ts.getEffectiveTypeParameterDeclarations(
    declaration as ts.DeclarationWithTypeParameters,
  );
  parameters.forEach((parameter, position) => {
    facts.add(`${subject}<${position}> is ${parameter.name.text}`);
    if (!parameter.default) facts.add(`${subject} requires <${position}>`);
    const bound = parameter.constraint?.getText();
    if (bound) facts.add(`${subject} requires <${position}> extends ${bound}`);
  });
}

function describeExport(symbol: ts.Symbol, direction: Direction): void {
  const name = exported.get(symbol) as string;
  const isClass = (symbol.flags & ts.SymbolFlags.Class) !== 0;
  // Users get the instances of a class from the package, even those that they pass back.
  if (isClass) direction = "out";
  if (described[direction].has(name)) return;
  described[direction].add(name);
  facts.add(`${name} exists`);
  if (!(symbol.flags & ts.SymbolFlags.Type)) {
    return describeValue(name, checker.getTypeOfSymbol(symbol), "out");
  }
  describeTypeParameters(name, symbol.declarations?.[0]);
  const type = checker.getDeclaredTypeOfSymbol(symbol);
  if (!type.isClassOrInterface()) return describeValue(name, type, direction);
  describeMembers(name, type, direction);
  if (!isClass) return;
  for (let base = type.getBaseTypes()?.[0]; base; base = base.getBaseTypes()?.[0]) {
    facts.add(`${name} extends ${print(base)}`);
  }
}

const classes: ts.Symbol[] = [];
for (const { name, file } of entryPoints) {
  const source = program.getSourceFile(file);
  const entryPoint = source && checker.getSymbolAtLocation(source);
  if (!entryPoint) throw new Error(`${file} is not a module; run 'npm run build'`);
  const values = checker.getTypeOfSymbol(entryPoint).getProperties();
  for (const alias of checker.getExportsOfModule(entryPoint)) {
    const symbol = alias.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(alias) : alias;
    const isValue = values.some((value) => value.name === alias.name);
    if (!exported.has(symbol)) exported.set(symbol, alias.name);
    if (symbol.flags & ts.SymbolFlags.Type) facts.add(`${name} exports the type ${alias.name}`);
    if (isValue) facts.add(`${name} exports the value ${alias.name}`);
    if (isValue && symbol.flags & ts.SymbolFlags.Class) classes.push(symbol);
  }
}
for (const symbol of classes) {
  const name = exported.get(symbol);
  const constructor = checker.getTypeOfSymbol(symbol);
  describeSignatures(`${name}.constructor`, constructor.getConstructSignatures(), "out");
  describeMembers(`${name}.static`, constructor, "out");
}
// Functions and classes come first, because their signatures show the direction of the other types.
for (const symbol of exported.keys()) {
  if (symbol.flags & ts.SymbolFlags.Value) describeExport(symbol, "out");
}
for (const [symbol, name] of exported) {
  if (!described.in.has(name) && !described.out.has(name)) describeExport(symbol, "in");
}
console.log([...facts].join("\n"));
